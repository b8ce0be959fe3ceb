// SPDX-License-Identifier: Apache-2.0

// Largereader holds a lock, and watches etcd's keys until the key "over" exists. It uses the client of the source tree
// in which it is built.
//
//	largereader ADDRESS LOCK
//
// It prints "ready", and in the end the length of the key "large".
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"

	"evensong/replicated"
)

func main() {
	ctx := context.Background()
	s, err := replicated.Open(ctx, os.Args[1], "etcd")
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()
	keys, err := replicated.OpenMap[string](ctx, s, "keys")
	if err != nil {
		log.Fatal(err)
	}
	err = s.Lock(ctx, os.Args[2], func(ctx context.Context, _ replicated.Token) error {
		fmt.Println("ready")
		for {
			err := watch(ctx, keys)
			if !errors.Is(err, replicated.ErrSlow) {
				return errors.Join(err, ctx.Err())
			}
		}
	})
	if err != nil {
		log.Fatal(err)
	}
}

func watch(ctx context.Context, keys *replicated.Map[string]) error {
	length := 0
	for e, err := range keys.Watch(ctx) {
		switch {
		case err != nil:
			return err
		case e.Key == "large":
			length = len(e.Value)
		case e.Key == "over":
			fmt.Println(length)
			return nil
		}
	}
	return errors.New("the watch has ended")
}
