// SPDX-License-Identifier: Apache-2.0

// Follower has a copy of a state machine, with the client of the source tree in which it is built. It names no keys.
//
//	follower ADDRESS
//
// Each line of input is "read KEY" or "write KEY". The program prints the value of the key, or -1 after an error.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"evensong/replicated"
)

type counts struct{ Of map[string]int }

type increment struct{ Key, Padding string }

func (c *counts) Apply(_ replicated.Moment, i increment) int {
	c.Of[i.Key]++
	return c.Of[i.Key]
}

func main() {
	ctx := context.Background()
	s, err := replicated.Open(ctx, os.Args[1], "keyed", replicated.WithLatest())
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()
	o, err := replicated.OpenMachine(ctx, s, "counts", func() *counts { return &counts{map[string]int{}} })
	for err == nil {
		var verb, key string
		_, end := fmt.Scanln(&verb, &key)
		if end != nil {
			return
		}
		var value int
		var failure error
		if verb == "write" {
			value, failure = o.Do(ctx, increment{Key: key})
		} else {
			failure = o.Read(ctx, func(c *counts) { value = c.Of[key] })
		}
		if failure != nil {
			value = -1
		}
		fmt.Println(value)
		err = o.Err()
	}
	log.Print(err)
}
