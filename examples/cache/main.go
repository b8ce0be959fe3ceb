// SPDX-License-Identifier: Apache-2.0

// Cache keeps a map equal at all members of a group. Type KEY=VALUE to set a key, or KEY to read it.
//
//	go run ./examples/cache evensong://localhost:4803
package main

import (
	"bufio"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"evensong/client"
	"evensong/vsync"
)

type cache struct {
	mu      sync.Mutex
	values  map[string]string
	serving atomic.Pointer[vsync.Conn] // nil unless values is the group's state
}

func (c *cache) apply(m *vsync.Message) {
	key, value, _ := strings.Cut(string(m.Data), "=")
	c.mu.Lock()
	c.values[key] = value
	c.mu.Unlock()
	fmt.Printf("set %q\n", key)
}

// save needs no lock, because only callbacks change the map, and they run one at a time.
func (c *cache) save(w io.Writer) error { return gob.NewEncoder(w).Encode(c.values) }

func (c *cache) load(r io.Reader) error {
	values := map[string]string{}
	err := gob.NewDecoder(r).Decode(&values)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.values = values
	return nil
}

// run keeps the cache up to date for one session.
func (c *cache) run(ctx context.Context, addr string, history *vsync.History) error {
	conn, err := vsync.Dial(ctx, addr, vsync.WithAutoFlush(), vsync.WithClient(client.WithPrimary()))
	if err != nil {
		return err
	}
	defer c.serving.Store(nil)
	return vsync.Replica{
		Apply: c.apply, Save: c.save, Load: c.load, History: history,
		Obsolete: func(vsync.Candidate) { c.serving.Store(nil) },
		Ready: func() {
			c.serving.Store(conn)
			fmt.Println("ready; keys:", len(c.values))
		},
	}.Run(ctx, conn, "cache")
}

// stayConnected brings the state into a new session whenever one ends.
func (c *cache) stayConnected(ctx context.Context, addr string) {
	var history vsync.History
	for ctx.Err() == nil {
		log.Print(c.run(ctx, addr, &history))
		time.Sleep(time.Second)
	}
}

func (c *cache) handle(ctx context.Context, line string) error {
	conn := c.serving.Load()
	if conn == nil {
		return errors.New("not ready; try again")
	}
	if strings.Contains(line, "=") {
		return conn.Send(ctx, "cache", []byte(line))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	fmt.Printf("%q\n", c.values[line])
	return nil
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: cache evensong://HOST:PORT")
	}
	ctx, c := context.Background(), &cache{values: map[string]string{}}
	go c.stayConnected(ctx, os.Args[1])
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		err := c.handle(ctx, lines.Text())
		if err != nil {
			log.Print(err)
		}
	}
	if lines.Err() != nil {
		log.Fatal(lines.Err())
	}
}
