// SPDX-License-Identifier: Apache-2.0

package replicated_test

import (
	"context"
	"fmt"
	"log"

	"evensong/replicated"
)

// Bank is the state: the balance of each account.
type Bank struct{ Balance map[string]int }

// Transfer is an operation.
type Transfer struct {
	From, To string
	Amount   int
}

// Receipt is its result.
type Receipt struct {
	Refused string
	Left    int
}

// Apply does a transfer. Each program calls it, in the same order.
func (b *Bank) Apply(_ replicated.Moment, t Transfer) Receipt {
	if t.Amount <= 0 || b.Balance[t.From] < t.Amount {
		return Receipt{Refused: "not enough money"}
	}
	b.Balance[t.From] -= t.Amount
	b.Balance[t.To] += t.Amount
	return Receipt{Left: b.Balance[t.From]}
}

// EvensongKeys names the accounts that a transfer may change.
func (t Transfer) EvensongKeys() []string { return []string{t.From, t.To} }

// NewBank returns the state before the first operation.
func NewBank() *Bank { return &Bank{map[string]int{"ada": 100}} }

// Transfer money between two accounts with one operation.
func ExampleOpenMachine() {
	address, stop := start()
	defer stop()
	ctx := context.Background()
	s, err := replicated.Open(ctx, address, "bank")
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()

	bank, err := replicated.OpenMachine(ctx, s, "accounts", NewBank)
	if err != nil {
		log.Fatal(err)
	}
	for range 2 {
		receipt, err := bank.Do(ctx, Transfer{"ada", "ben", 60})
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%+v\n", receipt)
	}
	bank.Read(ctx, func(b *Bank) { fmt.Println(b.Balance) })
	// Output:
	// {Refused: Left:40}
	// {Refused:not enough money Left:0}
	// map[ada:40 ben:60]
}
