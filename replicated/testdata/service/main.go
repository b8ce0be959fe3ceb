// SPDX-License-Identifier: Apache-2.0

// Service has a copy of a state machine, with the client of the source tree in which it is built.
//
//	service ADDRESS
//
// For each line of input, the program pays 10, and prints the number of all payments.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"

	"evensong/replicated"
)

type machine struct{ Sum, Count int }

type payment struct {
	Amount int
	Note   string
}

func (m *machine) Apply(_ replicated.Moment, p payment) int {
	m.Sum += p.Amount
	m.Count++
	return m.Sum
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	ctx := context.Background()
	s, err := replicated.Open(ctx, os.Args[1], "mixed")
	check(err)
	defer s.Close()
	m, err := replicated.OpenMachine(ctx, s, "m", func() *machine { return &machine{} })
	check(err)
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		_, err = m.Do(ctx, payment{Amount: 10})
		check(err)
		m.Peek(func(m *machine) { fmt.Println(m.Count) })
	}
}
