// SPDX-License-Identifier: Apache-2.0

// Broken holds a lock until it loses it, with the client of the source tree in which it is built.
//
//	broken ADDRESS LOCK DIR
//
// The program prints its token when it has the lock, and ends without an error after ErrLost. A line of input cuts it
// off from the daemons. DIR exists until the context of the lock ends, so a second holder fails to create it.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"os"

	"evensong/client"
	"evensong/replicated"
)

func main() {
	address, name, dir := os.Args[1], os.Args[2], os.Args[3]
	connected, cut := context.WithCancel(context.Background())
	go func() {
		bufio.NewScanner(os.Stdin).Scan()
		cut()
	}()
	dial := func(_ context.Context, network, address string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(connected, network, address)
		if err == nil {
			context.AfterFunc(connected, func() { c.Close() })
		}
		return c, err
	}
	s, err := replicated.Open(context.Background(), address, "mixed", replicated.WithClient(client.WithDialFunc(dial)))
	if err != nil {
		log.Fatal(err)
	}
	err = s.Lock(context.Background(), name, func(ctx context.Context, token replicated.Token) error {
		if err := os.Mkdir(dir, 0o700); err != nil {
			log.Fatal("two holders: ", err)
		}
		fmt.Println(uint64(token))
		<-ctx.Done()
		return os.Remove(dir)
	})
	if !errors.Is(err, replicated.ErrLost) {
		log.Fatal("Lock returned ", err)
	}
}
