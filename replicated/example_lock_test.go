// SPDX-License-Identifier: Apache-2.0

package replicated_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"time"

	"evensong/replicated"
)

// report is a row of a database.
type report struct {
	text  string
	token replicated.Token
}

// update is "UPDATE report SET text=$1, token=$2 WHERE token<=$2".
func (r *report) update(text string, token replicated.Token) error {
	if r.token > token {
		return errors.New("a later holder has written")
	}
	r.text, r.token = text, token
	return nil
}

// Guard a row of a database. The token keeps out a program that was paused, and writes after it has lost the lock.
func ExampleSpace_Lock() {
	address, stop := start()
	defer stop()
	ctx := context.Background()
	s, err := replicated.Open(ctx, address, "demo")
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()

	var row report
	var old replicated.Token
	for _, text := range []string{"first", "second"} {
		err := s.Lock(ctx, "report", func(ctx context.Context, token replicated.Token) error {
			if old == 0 {
				old = token
			}
			return row.update(text, token)
		})
		fmt.Println(row.text, err)
	}
	fmt.Println(row.update("from a paused program", old))
	// Output:
	// first <nil>
	// second <nil>
	// a later holder has written
}

// Change many entries under a lock. Transact waits for the daemons once. Each Get and each Put waits by itself.
func ExampleSpace_Lock_transact() {
	address, stop := start()
	defer stop()
	ctx := context.Background()
	s, err := replicated.Open(ctx, address, "demo")
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()
	bills, err := replicated.OpenMap[int](ctx, s, "bills")
	if err != nil {
		log.Fatal(err)
	}
	customers := []string{"ada", "ben"}

	slow := func(ctx context.Context, _ replicated.Token) error {
		for _, name := range customers {
			sum, err := bills.Get(ctx, name) // waits for the daemons
			if err != nil && !errors.Is(err, replicated.ErrNotFound) {
				return err
			}
			if err := bills.Put(ctx, name, sum+5); err != nil { // waits again
				return err
			}
		}
		return nil
	}
	fast := func(ctx context.Context, _ replicated.Token) error {
		return s.Transact(ctx, func(tx *replicated.Tx) error { // waits once
			for _, name := range customers {
				sum, _ := bills.In(tx).Get(name) // instead of bills.Get(ctx, name)
				bills.In(tx).Put(name, sum+5)    // instead of bills.Put(ctx, name, sum+5)
			}
			return nil
		})
	}
	fmt.Println(s.Lock(ctx, "billing", slow), s.Lock(ctx, "billing", fast))
	fmt.Println(bills.All(ctx))
	// Output:
	// <nil> <nil>
	// map[ada:10 ben:10] <nil>
}

// newest is the report that counts: the one with the highest token.
func newest(dir string) string {
	reports, _ := filepath.Glob(filepath.Join(dir, "report.*"))
	if len(reports) == 0 {
		return ""
	}
	return slices.Max(reports) // tokens have equally many digits
}

// Guard a file. Each holder has a file of its own, so a program that was paused overwrites nothing that counts.
func ExampleToken() {
	address, stop := start()
	defer stop()
	ctx := context.Background()
	s, err := replicated.Open(ctx, address, "demo")
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()
	dir, err := os.MkdirTemp("", "reports")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)

	var old replicated.Token
	save := func(token replicated.Token, text string) error {
		draft := filepath.Join(dir, fmt.Sprintf("draft.%d", token))
		if err := os.WriteFile(draft, []byte(text), 0o644); err != nil {
			return err
		}
		return os.Rename(draft, filepath.Join(dir, fmt.Sprintf("report.%d", token)))
	}
	for _, line := range []string{"first", "second"} {
		err := s.Lock(ctx, "report", func(ctx context.Context, token replicated.Token) error {
			if old == 0 {
				old = token
			}
			mine := filepath.Join(dir, fmt.Sprintf("report.%d", token))
			if last := newest(dir); last != "" { // continue from here. Later writes of earlier holders do not count
				if err := os.Link(last, mine); err != nil {
					return err
				}
			}
			text, _ := os.ReadFile(mine) // none: this is the first report
			return save(token, string(text)+line+"\n")
		})
		if err != nil {
			log.Fatal(err)
		}
	}
	if err := save(old, "from a paused program"); err != nil {
		log.Fatal(err)
	}
	text, err := os.ReadFile(newest(dir))
	fmt.Print(string(text), err)
	// Output:
	// first
	// second
	// <nil>
}

// Clean up from time to time, in one of several programs. If it ends, another one continues.
func ExampleSpace_Lead() {
	address, stop := start()
	defer stop()
	ctx := context.Background()

	working := make(chan string)
	clean := func(name string) *replicated.Space { // a program of its own
		s, err := replicated.Open(ctx, address, "demo", replicated.WithName(name))
		if err != nil {
			log.Fatal(err)
		}
		go s.Lead(ctx, "cleaner", func(ctx context.Context, term replicated.Token) error {
			working <- name
			for tick := time.Tick(time.Minute); ; {
				select {
				case <-ctx.Done(): // no longer the leader
					return ctx.Err()
				case <-tick:
					// clean up
				}
			}
		})
		return s
	}
	a := clean("a")
	fmt.Println(<-working, "cleans up")
	b := clean("b")
	a.Close()
	fmt.Println(<-working, "cleans up")
	leader, err := b.Leader(ctx, "cleaner")
	fmt.Println(leader.Name, err)
	b.Close()
	// Output:
	// a cleans up
	// b cleans up
	// b <nil>
}

// Send mails from several programs. Each mail belongs to one of them.
func ExampleSpace_Split() {
	address, stop := start()
	defer stop()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()

	mailer := func() *replicated.Map[string] { // a program of its own
		s, err := replicated.Open(ctx, address, "demo")
		if err != nil {
			log.Fatal(err)
		}
		mails, err := replicated.OpenMap[string](ctx, s, "mails")
		if err != nil {
			log.Fatal(err)
		}
		go func() {
			defer s.Close()
			s.Split(ctx, "mailers", func(now context.Context, share replicated.Share) error {
				for m, err := range mails.Watch(now) { // the mails, then each new one
					if err != nil {
						return err
					}
					if m.Deleted || !share.Mine(m.Key) {
						continue
					}
					fmt.Println("to", m.Key+":", m.Value)
					// With the context of the share, a mail could stay, and go out twice.
					if err := mails.Delete(ctx, m.Key); err != nil {
						return err
					}
				}
				return nil
			})
		}()
		return mails
	}
	mailer()
	mails := mailer()
	for _, name := range []string{"ada", "ben", "cem"} {
		if err := mails.Put(ctx, name, "hello"); err != nil {
			log.Fatal(err)
		}
	}
	for sent := 0; sent < 3; {
		all, err := mails.All(ctx)
		if err != nil {
			log.Fatal(err)
		}
		sent = 3 - len(all)
		time.Sleep(10 * time.Millisecond)
	}
	// Unordered output:
	// to ada: hello
	// to ben: hello
	// to cem: hello
}
