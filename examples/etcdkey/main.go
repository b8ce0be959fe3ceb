// SPDX-License-Identifier: Apache-2.0

// Etcdkey prints a key that a client of etcd has written. It reads the key from its own copy, without etcd's client.
//
//	etcdctl put greeting hello
//	go run ./examples/etcdkey 4803,4804,4805 greeting
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"evensong/replicated"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 {
		log.Fatal("usage: etcdkey ADDRESSES KEY, such as: etcdkey 4803,4804,4805 greeting")
	}
	value, err := read(context.Background(), os.Args[1], os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(value)
}

// read takes the addresses of the daemons for Evensong's clients, not those for etcd's.
func read(ctx context.Context, addresses, key string) (string, error) {
	s, err := replicated.Open(ctx, addresses, "etcd", replicated.WithCodec(replicated.Raw{}))
	if err != nil {
		return "", err
	}
	defer s.Close()
	keys, err := replicated.OpenMap[string](ctx, s, "keys")
	if err != nil {
		return "", err
	}
	return keys.Peek(key) // reads this program's memory
}
