// SPDX-License-Identifier: Apache-2.0

package replicated_test

import (
	"context"
	"fmt"
	"log"

	"evensong/replicated"
)

// Read the keys of etcd's clients from the program's own memory.
func ExampleRaw() {
	address, stop := start()
	defer stop()
	ctx := context.Background()
	s, err := replicated.Open(ctx, address, "etcd", replicated.WithCodec(replicated.Raw{}), replicated.WithLatest())
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()

	keys, err := replicated.OpenMap[string](ctx, s, "keys")
	if err != nil {
		log.Fatal(err)
	}
	// This has the same effect as "etcdctl put greeting hello".
	if err := keys.Put(ctx, "greeting", "hello"); err != nil {
		log.Fatal(err)
	}
	fmt.Println(keys.Peek("greeting"))     // never waits
	fmt.Println(keys.Get(ctx, "greeting")) // includes all earlier puts; WithLatest usually saves asking the daemon
	// Output:
	// hello <nil>
	// hello <nil>
}
