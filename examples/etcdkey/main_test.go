// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"testing"

	"evensong/daemon"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testdaemon"
	"evensong/replicated"
)

// TestRead reads a value that is not JSON, while the first daemon of the list is down. This module cannot import etcd's
// API, so a native program writes the value.
func TestRead(t *testing.T) {
	ctx := t.Context()
	d := testdaemon.OnSockets(t).Start(daemon.Config{Voters: []string{"d"}})
	address := d.ListenAddrs()[0].String()
	s, err := replicated.Open(ctx, address, "etcd", replicated.WithCodec(replicated.Raw{}))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	keys, err := replicated.OpenMap[string](ctx, s, "keys")
	if err != nil {
		t.Fatal(err)
	}
	if err := keys.Put(ctx, "greeting", "hello"); err != nil {
		t.Fatal(err)
	}
	value, err := read(ctx, "unix:"+testcluster.ShortDir(t)+"/none,"+address, "greeting")
	if value != "hello" || err != nil {
		t.Errorf("got %q, %v; want hello", value, err)
	}
	if _, err := read(ctx, address, "other"); !errors.Is(err, replicated.ErrNotFound) {
		t.Errorf("a missing key: %v", err)
	}
}
