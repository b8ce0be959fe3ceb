// SPDX-License-Identifier: Apache-2.0

package evensongtest_test

import (
	"fmt"
	"testing"

	"evensong/evensongtest"
	"evensong/replicated"
)

type accounts struct{ Balance map[string]int }

type payment struct {
	From, To string
	Amount   int
}

// EvensongKeys has a fault: it forgets the account that gets the fee.
func (p payment) EvensongKeys() []string { return []string{p.From, p.To} }

func (a *accounts) Apply(_ replicated.Moment, p payment) int {
	a.Balance[p.From] -= p.Amount + 1
	a.Balance[p.To] += p.Amount
	a.Balance["fees"]++
	return a.Balance[p.From]
}

// printingTest stands for the *testing.T of your test.
type printingTest struct{ testing.TB }

func (printingTest) Helper()                           {}
func (printingTest) Errorf(format string, args ...any) { fmt.Printf(format, args...) }

func ExampleCheckKeys() {
	var t printingTest
	fresh := func() *accounts { return &accounts{Balance: map[string]int{"ada": 100}} }
	balance := func(a *accounts, key string) any { return a.Balance[key] }
	evensongtest.CheckKeys(t, fresh, balance, []string{"fees"}, payment{"ada", "ben", 30}, payment{"ben", "cy", 5})
	// Output:
	// state machine *evensongtest_test.accounts: operation 1, {"From":"ada","To":"ben","Amount":30} changes the read of the key "fees", but names only ["ada" "ben"]:
	// 	`0`
	// 	`1`
	// Such a read can be stale. Let EvensongKeys return this key too, or nil.
}
