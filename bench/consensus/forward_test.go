// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"evensong/internal/testing/testwait"
)

// startForwarders returns three members of Raft that forward, with the leader first.
func startForwarders(t *testing.T) (members []*gatherMember) {
	addresses := []string{host(nil, 0) + ":7000", host(nil, 1) + ":7000", host(nil, 2) + ":7000"}
	for i, address := range addresses {
		m, err := openRaft("", i, addresses, raftTuning{depth: 1 + i})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = m.raft.Shutdown().Error() })
		l, err := net.Listen("tcp", forwardAddress(address))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		g := newGatherMember(m, 1+i)
		g.startForwarding(l, len(addresses))
		members = append(members, g)
	}
	for _, m := range members { // only the first member can be elected, because the others have no configuration
		testwait.Until(t, func() bool { return m.applied.Load() > 0 && m.raft.CommitIndex() > 1 }, "a first commit")
	}
	return members
}

func TestForwarding(t *testing.T) {
	members := startForwarders(t)
	ctx := t.Context()
	var stores []store
	for _, m := range members {
		stores = append(stores, m.raftMember, m)
	}
	t.Run("a read sees the last put of any member", func(t *testing.T) {
		for i := range len(stores) * len(stores) {
			writer, reader := i/len(stores), i%len(stores)
			want := fmt.Sprintf("%0*d", valueBytes, i)
			err := stores[writer].put(ctx, []string{"key"}, want)
			if err != nil {
				t.Fatal(err)
			}
			_, err = stores[reader].get(ctx, "key")
			m := members[reader/2]
			m.mu.RLock()
			got := string(m.values["key"])
			m.mu.RUnlock()
			if err != nil || got != want {
				t.Errorf("store %d has put %d, and store %d reads %s, %v", writer, i, reader, got, err)
			}
		}
	})
	t.Run("a lease read at a follower sees the last put", func(t *testing.T) {
		for i, follower := range stores[2:] {
			key := fmt.Sprint("leased", i)
			err := stores[0].put(ctx, []string{key}, value)
			if err != nil {
				t.Fatal(err)
			}
			size, err := follower.(library).withClocks().get(ctx, key)
			if err != nil || size != valueBytes {
				t.Errorf("%s has %d bytes, %v", key, size, err)
			}
		}
	})
	t.Run("only the leader of the term answers", func(t *testing.T) {
		term := members[0].raft.CurrentTerm()
		_, err := members[0].forwarder.answer(request{term: term + 1})
		if !errors.Is(err, raft.ErrNotLeader) {
			t.Errorf("read index for a later term: %v", err)
		}
		_, err = members[1].forwarder.answer(request{term: term})
		if !errors.Is(err, raft.ErrNotLeader) {
			t.Errorf("read index from a follower: %v", err)
		}
		_, err = members[1].forwarder.answer(request{term: term, isLeased: true})
		if !errors.Is(err, raft.ErrNotLeader) {
			t.Errorf("read index by lease from a follower: %v", err)
		}
	})
}

// TestCatchUp: the library does not apply an entry again that a read has applied.
func TestCatchUp(t *testing.T) {
	entries := []*raft.Log{
		{Index: 1, Term: 1, Data: encode([]string{"x"}, strings.Repeat("o", valueBytes))},
		{Index: 2, Term: 1, Type: raft.LogNoop},
		{Index: 3, Term: 1, Data: encode([]string{"x"}, value)},
	}
	m := newRaftMember()
	m.log = signalingLog{raft.NewInmemStore(), make(chan struct{}, 1)}
	f := &forwarder{raftMember: m}
	go func() { _ = m.log.StoreLogs(entries) }()
	if f.catchUp(3, 2) == nil || len(m.values) > 0 {
		t.Error("the entries of another leader are applied")
	}
	err := f.catchUp(3, 1)
	if err != nil {
		t.Fatal(err)
	}
	m.ApplyBatch(entries[:2])
	if string(m.values["x"]) != value {
		t.Errorf("x is %q", m.values["x"])
	}
}
