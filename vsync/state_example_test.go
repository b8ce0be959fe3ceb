// SPDX-License-Identifier: Apache-2.0

package vsync_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"strconv"

	"evensong/vsync"
)

// counter is a sum that all members of a group keep. Each message carries a number to add.
type counter struct {
	*vsync.Conn
	sum   int
	ready bool // sum is the group's sum
}

func newCounter(ctx context.Context, addr string) *counter {
	c, err := vsync.Dial(ctx, addr, vsync.WithAutoFlush())
	if err != nil {
		log.Fatal(err)
	}
	return &counter{Conn: c}
}

// run keeps the sum up to date. It calls changed with each new sum, and leaves the group when changed returns true.
func (c *counter) run(ctx context.Context, changed func() (done bool)) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	notify := func() {
		if c.ready && changed() {
			cancel()
		}
	}
	add := func(m *vsync.Message) {
		n, _ := strconv.Atoi(string(m.Data))
		c.sum += n
		notify()
	}
	ready := func() {
		c.ready = true
		notify()
	}
	replica := vsync.Replica{
		Apply: add,
		Save:  func(w io.Writer) error { return json.NewEncoder(w).Encode(c.sum) },
		Load:  func(r io.Reader) error { return json.NewDecoder(r).Decode(&c.sum) },
		Ready: ready,
	}
	err := replica.Run(ctx, c.Conn, "sum")
	if err != nil && !errors.Is(err, context.Canceled) {
		log.Print(err)
	}
}

// Bob joins after Alice has changed the state, and receives it from her.
func ExampleReplica() {
	addr, stop := start()
	defer stop()
	ctx := context.Background()

	alice := newCounter(ctx, addr)
	defer alice.Close()
	sums := make(chan int)
	go alice.run(ctx, func() bool {
		sums <- alice.sum
		return false
	})
	fmt.Println("alice starts with", <-sums)
	alice.Send(ctx, "sum", []byte("5"))
	fmt.Println("alice has", <-sums)

	bob := newCounter(ctx, addr)
	bob.run(ctx, func() bool { return true })
	fmt.Println("bob starts with", bob.sum)
	// Output:
	// alice starts with 0
	// alice has 5
	// bob starts with 5
}
