// SPDX-License-Identifier: Apache-2.0

// Contender takes a lock or leads an election, with the client of the source tree in which it is built.
//
//	contender ADDRESS lock|lead DIR
//
// A line of input asks for a turn. The program prints the token of the turn, and holds it until the next line. DIR
// exists during a turn, so a second holder fails to create it.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"

	"evensong/replicated"
)

func main() {
	address, kind, dir := os.Args[1], os.Args[2], os.Args[3]
	ctx := context.Background()
	s, err := replicated.Open(ctx, address, "mixed")
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()
	take := s.Lock
	if kind == "lead" {
		take = s.Lead
	}
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		err := take(ctx, "x", func(_ context.Context, token replicated.Token) error {
			if err := os.Mkdir(dir, 0o700); err != nil {
				log.Fatal("two holders: ", err)
			}
			fmt.Println(uint64(token))
			in.Scan()
			return os.Remove(dir)
		})
		if err != nil {
			log.Fatal(err)
		}
	}
}
