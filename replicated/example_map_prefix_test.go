// SPDX-License-Identifier: Apache-2.0

package replicated_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"evensong/replicated"
)

// Keep a login for a limited time.
func ExampleMap_PutTTL() {
	address, stop := start()
	defer stop()
	ctx := context.Background()
	s, err := replicated.Open(ctx, address, "demo")
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()

	logins, err := replicated.OpenMap[string](ctx, s, "logins")
	if err != nil {
		log.Fatal(err)
	}
	if err := logins.PutTTL(ctx, "7f3a", "ada", 30*time.Minute); err != nil {
		log.Fatal(err)
	}
	fmt.Println(logins.Get(ctx, "7f3a"))
	// Output: ada <nil>
}

// Copy only one region of a large map, and delete a part of it.
func ExampleOpenPrefix() {
	address, stop := start()
	defer stop()
	ctx := context.Background()
	s, err := replicated.Open(ctx, address, "demo")
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()

	eu, err := replicated.OpenPrefix[int](ctx, s, "limits", "eu/")
	if err != nil {
		log.Fatal(err)
	}
	for _, key := range []string{"eu/de/berlin", "eu/de/bonn", "eu/fr/paris"} {
		if err := eu.Put(ctx, key, 100); err != nil {
			log.Fatal(err)
		}
	}
	fmt.Println(eu.DeletePrefix(ctx, "eu/de/"))
	fmt.Println(eu.All(ctx))
	// Output:
	// 2 <nil>
	// map[eu/fr/paris:100] <nil>
}
