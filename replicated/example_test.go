// SPDX-License-Identifier: Apache-2.0

package replicated_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/netip"

	"evensong/daemon"
	"evensong/replicated"
)

// start runs a daemon for an example and returns its address. For the daemon on your machine, use "" instead.
func start() (address string, stop func()) {
	d, err := daemon.Start(context.Background(), daemon.Config{
		Name: "d", Cluster: "example", Voters: []string{"d"}, Bind: loopback, Listen: []netip.AddrPort{loopback},
		DataInMemory: true,
	})
	if err != nil {
		log.Fatal(err)
	}
	return d.ListenAddrs()[0].String(), func() { d.Close() }
}

// Count something in all programs together.
func Example() {
	address, stop := start()
	defer stop()
	ctx := context.Background()

	s, err := replicated.Open(ctx, address, "demo")
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()
	fmt.Println(s.Counter("visits").Add(ctx, 1))
	// Output: 1 <nil>
}

// Read the latest value without asking a quorum.
func ExampleWithLatest() {
	address, stop := start()
	defer stop()
	ctx := context.Background()
	s, err := replicated.Open(ctx, address, "demo", replicated.WithLatest())
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()

	prices, err := replicated.OpenMap[int](ctx, s, "prices")
	if err != nil {
		log.Fatal(err)
	}
	if err := prices.Put(ctx, "tea", 3); err != nil {
		log.Fatal(err)
	}
	fmt.Println(prices.Get(ctx, "tea")) // sees each completed write, of any program
	// Output: 3 <nil>
}

// Keep a configuration, and follow its changes.
func ExampleMap_Watch() {
	address, stop := start()
	defer stop()
	ctx := context.Background()
	s, err := replicated.Open(ctx, address, "demo")
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()

	type Limit struct{ PerSecond int }
	limits, err := replicated.OpenMap[Limit](ctx, s, "limits")
	if err != nil {
		log.Fatal(err)
	}
	if err := limits.Put(ctx, "eu", Limit{100}); err != nil {
		log.Fatal(err)
	}
	for c, err := range limits.Watch(ctx) { // the entries, then each change
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(c.Key, c.Value.PerSecond, c.Deleted)
		if c.Deleted {
			break
		}
		limits.Delete(ctx, "eu")
	}
	// Output:
	// eu 100 false
	// eu 0 true
}

// Change a value that depends on the old one. If another program changes it at the same moment, the function runs
// again.
func ExampleMap_Update() {
	address, stop := start()
	defer stop()
	ctx := context.Background()
	s, err := replicated.Open(ctx, address, "shop")
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()
	stock, err := replicated.OpenMap[int](ctx, s, "stock")
	if err != nil {
		log.Fatal(err)
	}
	stock.Put(ctx, "apples", 3)

	soldOut := errors.New("sold out")
	for range 2 {
		left, err := stock.Update(ctx, "apples", func(n int) (int, error) {
			if n < 2 {
				return 0, soldOut
			}
			return n - 2, nil
		})
		switch {
		case errors.Is(err, soldOut):
			fmt.Println("sold out")
		case errors.Is(err, replicated.ErrUnknown):
			fmt.Println("perhaps sold: look at the stock before you try again")
		case err != nil:
			log.Fatal(err) // nothing was sold
		default:
			fmt.Println("sold two, left:", left)
		}
	}
	// Output:
	// sold two, left: 1
	// sold out
}

// Write many entries from one goroutine, and wait once.
func ExampleSpace_Flush() {
	address, stop := start()
	defer stop()
	ctx := context.Background()
	s, err := replicated.Open(ctx, address, "demo")
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()
	squares, err := replicated.OpenMap[int](ctx, s, "squares")
	if err != nil {
		log.Fatal(err)
	}

	for i := range 1000 {
		if err := squares.PutAsync(ctx, fmt.Sprint(i), i*i); err != nil {
			log.Fatal(err)
		}
	}
	if err := s.Flush(ctx); err != nil {
		log.Fatal(err)
	}
	fmt.Println(squares.Peek("12"))
	// Output: 144 <nil>
}

// Move money between accounts. Other programs see both new balances or none, so the sum is always right.
func ExampleSpace_Transact() {
	address, stop := start()
	defer stop()
	ctx := context.Background()
	s, err := replicated.Open(ctx, address, "bank")
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()
	accounts, err := replicated.OpenMap[int](ctx, s, "accounts")
	if err != nil {
		log.Fatal(err)
	}
	accounts.Put(ctx, "ada", 100)
	accounts.Put(ctx, "ben", 0)

	errFunds := errors.New("not enough money")
	transfer := func(from, to string, amount int) error {
		return s.Transact(ctx, func(tx *replicated.Tx) error { // can run more than once
			accounts := accounts.In(tx)
			balance, err := accounts.Get(from)
			if err != nil {
				return err // no such account
			}
			if balance < amount {
				return errFunds
			}
			accounts.Put(from, balance-amount)
			if balance, err = accounts.Get(to); err != nil { // from and to can be the same
				return err // the first Put has no effect either
			}
			accounts.Put(to, balance+amount)
			return nil
		})
	}
	fmt.Println(transfer("ada", "ben", 70))
	fmt.Println(transfer("ada", "ben", 70))
	fmt.Println(accounts.PeekAll())
	// Output:
	// <nil>
	// not enough money
	// map[ada:30 ben:70] <nil>
}

// Take goods from the stock into a shopping cart: two maps and a counter change together.
func ExampleMap_In() {
	address, stop := start()
	defer stop()
	ctx := context.Background()
	s, err := replicated.Open(ctx, address, "shop")
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()
	stock, err := replicated.OpenMap[int](ctx, s, "stock")
	if err != nil {
		log.Fatal(err)
	}
	carts, err := replicated.OpenMap[[]string](ctx, s, "carts")
	if err != nil {
		log.Fatal(err)
	}
	stock.Put(ctx, "apple", 1)

	soldOut := errors.New("sold out")
	take := func(customer, article string) error {
		return s.Transact(ctx, func(tx *replicated.Tx) error {
			left, _ := stock.In(tx).Get(article) // an unknown article counts as zero
			if left == 0 {
				return soldOut
			}
			cart, _ := carts.In(tx).Get(customer)
			stock.In(tx).Put(article, left-1)
			carts.In(tx).Put(customer, append(cart, article))
			s.Counter("taken").In(tx).Add(1)
			return nil
		})
	}
	fmt.Println(take("ada", "apple"))
	fmt.Println(take("ben", "apple"))
	fmt.Println(carts.Get(ctx, "ada"))
	// Output:
	// <nil>
	// sold out
	// [apple] <nil>
}

// List the services that run. The entry of a service goes when its program ends, however it ends.
func ExampleMap_PutEphemeral() {
	address, stop := start()
	defer stop()
	ctx := context.Background()
	type Service struct{ Version int }

	serve := func(host string, version int) (stop func() error) { // a program of its own
		s, err := replicated.Open(ctx, address, "registry")
		if err != nil {
			log.Fatal(err)
		}
		services, err := replicated.OpenMap[Service](ctx, s, "mail")
		if err != nil {
			log.Fatal(err)
		}
		if err := services.PutEphemeral(ctx, host, Service{version}); err != nil {
			log.Fatal(err)
		}
		return s.Close
	}
	defer serve("10.0.0.7:25", 3)()
	stopSecond := serve("10.0.0.8:25", 4)

	s, err := replicated.Open(ctx, address, "registry")
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()
	services, err := replicated.OpenMap[Service](ctx, s, "mail")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(services.PeekAll())
	for c, err := range services.Watch(ctx) { // the services, then each change
		if err != nil {
			log.Fatal(err)
		}
		if c.Deleted {
			fmt.Println(c.Key, "is gone")
			break
		}
		if c.Key == "10.0.0.8:25" {
			stopSecond()
		}
	}
	// Output:
	// map[10.0.0.7:25:{3} 10.0.0.8:25:{4}] <nil>
	// 10.0.0.8:25 is gone
}
