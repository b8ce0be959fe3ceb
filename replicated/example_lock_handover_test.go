// SPDX-License-Identifier: Apache-2.0

package replicated_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"evensong/replicated"
)

// Move the work from db1 to db2, for example before maintenance.
func ExampleSpace_HandOver() {
	address, stop := start()
	defer stop()
	ctx := context.Background()
	leaders := make(chan string, 3)
	run := func(name string) *replicated.Space {
		s, err := replicated.Open(ctx, address, "demo", replicated.WithName(name))
		if err != nil {
			log.Fatal(err)
		}
		go func() {
			_ = s.Lead(ctx, "worker", func(ctx context.Context, _ replicated.Token) error {
				leaders <- name
				<-ctx.Done() // work until then
				return nil
			})
		}()
		return s
	}
	db1 := run("db1")
	defer db1.Close()
	fmt.Println(<-leaders, "leads")
	db2 := run("db2")
	defer db2.Close()

	err := db1.HandOver(ctx, "worker", "db2")
	for errors.Is(err, replicated.ErrNotFound) { // db2 is still starting
		time.Sleep(10 * time.Millisecond)
		err = db1.HandOver(ctx, "worker", "db2")
	}
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(<-leaders, "leads")
	// Output:
	// db1 leads
	// db2 leads
}
