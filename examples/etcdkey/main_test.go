// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"net/netip"
	"testing"

	"evensong/daemon"
	"evensong/replicated"
)

// TestRead reads a value that is not JSON, while the first daemon of the list is down. This module cannot import etcd's
// API, so a native program writes the value.
func TestRead(t *testing.T) {
	ctx, loopback := t.Context(), netip.MustParseAddrPort("127.0.0.1:0")
	d, err := daemon.Start(ctx, daemon.Config{
		Name: "d", Cluster: t.Name(), Voters: []string{"d"}, Bind: loopback, Listen: []netip.AddrPort{loopback},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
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
	if value, err := read(ctx, "unix:"+t.TempDir()+"/none,"+address, "greeting"); value != "hello" || err != nil {
		t.Errorf("got %q, %v; want hello", value, err)
	}
	if _, err := read(ctx, address, "other"); !errors.Is(err, replicated.ErrNotFound) {
		t.Errorf("a missing key: %v", err)
	}
}
