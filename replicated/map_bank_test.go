// SPDX-License-Identifier: Apache-2.0

package replicated_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"evensong/internal/testing/scenario"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
	"evensong/replicated"
)

// money is in all accounts together.
const money = 1000

// A teller is a program that moves money between accounts. It has an entry that says that it runs.
type teller struct {
	name     string
	space    *replicated.Space
	accounts *replicated.Map[int]
	running  *replicated.Map[bool]
	moved    atomic.Int64 // transfers
	unknown  atomic.Int64 // further ones that may have happened
}

// startTeller starts a program. The first one brings the money.
func startTeller(ctx context.Context, t *testing.T, s *replicated.Space, name string, first bool) *teller {
	t.Helper()
	p := &teller{name: name, space: s}
	var err error
	if p.accounts, err = replicated.OpenMap[int](ctx, s, "accounts"); err != nil {
		t.Fatal(err)
	}
	if p.running, err = replicated.OpenMap[bool](ctx, s, "running"); err != nil {
		t.Fatal(err)
	}
	if err = p.running.PutEphemeral(ctx, name, true); err != nil {
		t.Fatal(err)
	}
	if first {
		err = p.accounts.Put(ctx, accountNames[0], money)
	} else {
		_, err = p.accounts.Get(ctx, accountNames[0])
	}
	if err != nil {
		t.Fatal(err)
	}
	return p
}

var accountNames = []string{"ada", "ben", "cem", "dee"}

// transfer moves part of the money of one account to another one, which can be the same.
func (p *teller) transfer(ctx context.Context) error {
	from, to, part := accountNames[rand.IntN(4)], accountNames[rand.IntN(4)], 1+rand.IntN(4)
	err := p.space.Transact(ctx, func(tx *replicated.Tx) error {
		accounts := p.accounts.In(tx)
		balance, _ := accounts.Get(from) // a missing account is empty
		amount := balance / part
		accounts.Put(from, balance-amount)
		balance, _ = accounts.Get(to)
		accounts.Put(to, balance+amount)
		p.space.Counter("moved").In(tx).Add(1)
		return nil
	})
	switch {
	case err == nil:
		p.moved.Add(1)
	case errors.Is(err, replicated.ErrUnknown):
		p.unknown.Add(1)
	}
	return err
}

// check adds up the accounts in the program's copy.
func (p *teller) check(t *testing.T) {
	all, err := p.accounts.PeekAll()
	sum := 0
	for _, balance := range all {
		sum += balance
	}
	if sum != money || err != nil {
		t.Errorf("SUM: program %s sees %v (%v), want %d together", p.name, all, err, money)
	}
}

// checkMoved compares the number of transfers with the results that the programs got.
func (p *teller) checkMoved(ctx context.Context, t *testing.T, tellers []*teller) {
	t.Helper()
	var moved, unknown int64
	for _, p := range tellers {
		moved, unknown = moved+p.moved.Load(), unknown+p.unknown.Load()
	}
	if n, err := p.space.Counter("moved").Get(ctx); n < moved || n > moved+unknown || err != nil {
		t.Errorf("DATA-3: %d transfers have happened (%v); %d have succeeded, and %d are unknown", n, err, moved, unknown)
	}
}

// repeat calls f until stop closes, or the test has failed.
func repeat(t *testing.T, work *sync.WaitGroup, stop <-chan struct{}, f func()) {
	work.Go(func() {
		for !t.Failed() {
			select {
			case <-stop:
				return
			default:
				f()
			}
		}
	})
}

// Three programs move money all the time, while daemons crash and pause, and the network splits. The sum is right in
// each copy at each moment. The programs also see which of them run.
func TestBankWithOutages(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for seed := range testseed.Of(t, 1, 5) {
		scenario.Run(t, scenario.Config{Seed: seed}, bankWithOutages)
	}
}

func bankWithOutages(c *scenario.Scenario) {
	t := c.T
	c.Start("a", "b", "c")
	var tellers []*teller
	for i, h := range c.Hosts {
		tellers = append(tellers, startTeller(t.Context(), t, c.Open(h, "bank"), h.Name, i == 0))
	}
	var work sync.WaitGroup
	stop := make(chan struct{})
	for _, p := range tellers {
		repeat(t, &work, stop, func() {
			err := p.transfer(t.Context())
			if err != nil && !errors.Is(err, replicated.ErrUnknown) && !errors.Is(err, replicated.ErrNoMajority) {
				t.Error(err)
			}
			time.Sleep(rand.N(50 * time.Millisecond))
		})
		repeat(t, &work, stop, func() {
			p.check(t)
			time.Sleep(rand.N(10 * time.Millisecond))
		})
	}
	time.Sleep(c.UpTo(6 * time.Second))
	c.StrikeAndHeal(4, 6*time.Second)
	close(stop)
	work.Wait()
	time.Sleep(20 * time.Second) // entries that have ended are back
	for _, p := range tellers {
		p.checkMoved(t.Context(), t, tellers)
		if all, err := p.running.All(t.Context()); len(all) != len(tellers) || err != nil {
			t.Errorf("RUNNING: program %s sees %v (%v), want all", p.name, all, err)
		}
	}
}
