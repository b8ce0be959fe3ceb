// SPDX-License-Identifier: Apache-2.0

// Versioned has a copy of a state machine, with the client of the source tree in which it is built.
//
//	versioned ADDRESS VERSION
//
// For each line of input, the program does an operation, and prints the version of the rules that it has followed.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strconv"

	"evensong/replicated"
)

type machine struct{ N int }

func (*machine) Version() int {
	version, _ := strconv.Atoi(os.Args[2])
	return version
}

func (m *machine) Apply(at replicated.Moment, _ int) int {
	m.N++
	return at.Version
}

func main() {
	ctx := context.Background()
	s, err := replicated.Open(ctx, os.Args[1], "mixed")
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()
	m, err := replicated.OpenMachine(ctx, s, "m", func() *machine { return &machine{} })
	if err != nil {
		log.Fatal(err)
	}
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		version, err := m.Do(ctx, 0)
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(version)
	}
}
