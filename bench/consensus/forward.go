// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// forwarder lets the followers of hashicorp/raft take updates and linearizable reads, which the library refuses.
type forwarder struct {
	*raftMember
	gathering      *gatherMember
	members        int
	updates, reads links      // a read does not wait behind an update
	catchingUp     sync.Mutex // only one goroutine can wait for the log
}

// A request has a proposal, or asks for a read index. Its head has the term in eight bytes, then the length of the
// proposal in four, then 1 for a lease read or else 0. An answer is a varint: the read index, or else 0. After an error
// the leader closes the connection.
type request struct {
	term     uint64 // of a follower that asks for a read index
	proposal []byte
	isLeased bool
}

const requestHead = 13

func (r request) write(w io.Writer) error {
	head := binary.BigEndian.AppendUint64(make([]byte, 0, requestHead), r.term)
	head = binary.BigEndian.AppendUint32(head, uint32(len(r.proposal)))
	head, _ = binary.Append(head, binary.BigEndian, r.isLeased) // a bool has a fixed size
	_, err := (&net.Buffers{head, r.proposal}).WriteTo(w)
	return err
}

// readRequest trusts its input, which only this program writes.
func readRequest(in io.Reader) (r request, err error) {
	var head [requestHead]byte
	_, err = io.ReadFull(in, head[:])
	if err != nil {
		return r, err
	}
	r.term = binary.BigEndian.Uint64(head[:])
	r.proposal = make([]byte, binary.BigEndian.Uint32(head[8:]))
	r.isLeased = head[12] == 1
	_, err = io.ReadFull(in, r.proposal)
	return r, err
}

// forwardAddress returns the address at which the member with this address of Raft takes requests.
func forwardAddress(address string) string {
	a := netip.MustParseAddrPort(address)
	return netip.AddrPortFrom(a.Addr(), a.Port()+1).String()
}

// startForwarding answers the requests of followers until the listener closes.
func (g *gatherMember) startForwarding(l net.Listener, members int) {
	g.forwarder = &forwarder{raftMember: g.raftMember, gathering: g, members: members}
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go g.forwarder.serve(conn)
		}
	}()
}

// serve answers the requests of a connection until the first error.
func (f *forwarder) serve(conn net.Conn) {
	defer conn.Close()
	for in := bufio.NewReaderSize(conn, 64<<10); ; {
		r, err := readRequest(in)
		if err != nil {
			return
		}
		index, err := f.answer(r)
		if err != nil {
			return
		}
		_, _ = conn.Write(binary.AppendUvarint(nil, index)) // after an error the next read fails
	}
}

func (f *forwarder) answer(r request) (uint64, error) {
	switch {
	case len(r.proposal) == 0:
		// Of three members, the leader and the follower that asks in its term are a majority. They need no heartbeat.
		return f.readIndex(r.term, f.members > 3 && !r.isLeased)
	case len(r.proposal) < 2*valueBytes: // a lone update would only wait for the goroutine that gathers
		return 0, f.propose(r.proposal)
	}
	return 0, f.gathering.propose(r.proposal)
}

// readIndex returns the commit index, if this member leads in the term.
func (f *forwarder) readIndex(term uint64, needsHeartbeat bool) (uint64, error) {
	index := f.raft.CommitIndex()
	if f.raft.State() != raft.Leader || f.raft.CurrentTerm() != term {
		return 0, raft.ErrNotLeader
	}
	if needsHeartbeat {
		return index, f.raft.VerifyLeader().Error()
	}
	return index, nil
}

// awaitReadIndex returns when this member's copy has all updates that were committed before the call. The leader waits
// too, because a follower's copy can be ahead of the leader's.
func (f *forwarder) awaitReadIndex(isLeased bool) error {
	term := f.raft.CurrentTerm()
	if f.raft.State() == raft.Leader {
		index, err := f.readIndex(term, !isLeased)
		if err != nil {
			return err
		}
		return f.catchUp(index, term)
	}
	index, err := f.reads.ask(f.raft, request{term: term, isLeased: isLeased})
	if err != nil {
		return err
	}
	return f.catchUp(index, term)
}

// catchUp applies this member's log up to an index that the leader of a term has committed. The library would tell a
// follower of the commit only with the next entry, or after 50 ms.
func (f *forwarder) catchUp(index, term uint64) error {
	f.catchingUp.Lock()
	defer f.catchingUp.Unlock()
	var entry raft.Log
	for f.log.GetLog(index, &entry) != nil {
		select {
		case <-f.log.stored:
		case <-time.After(patience):
			return fmt.Errorf("entry %d has not arrived after %v", index, patience)
		}
	}
	if entry.Term != term { // else both logs are equal up to here, and the leader knows all earlier commits
		return errors.New("the leader has changed")
	}
	if f.applied.Load() >= index {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for i := f.applied.Load() + 1; i <= index; i++ {
		err := f.log.GetLog(i, &entry)
		if err != nil {
			return err
		}
		f.applyEntry(&entry)
	}
	return nil
}

// signalingLog is a log for whose entries one goroutine can wait.
type signalingLog struct {
	raft.LogStore
	stored chan struct{} // has room for one signal
}

// StoreLogs implements [raft.LogStore].
func (l signalingLog) StoreLogs(entries []*raft.Log) error {
	err := l.LogStore.StoreLogs(entries)
	select {
	case l.stored <- struct{}{}:
	default:
	}
	return err
}

// IsMonotonic implements [raft.MonotonicLogStore], because raft-wal allows no gaps.
func (signalingLog) IsMonotonic() bool { return true }

// links has a connection to the leader for each request in flight.
type links struct {
	mu   sync.Mutex
	idle []*link
}

// ask uses the connection that was used last, because TCP shrinks the window of an idle one.
func (pool *links) ask(member *raft.Raft, r request) (uint64, error) {
	l := &link{}
	pool.mu.Lock()
	if last := len(pool.idle) - 1; last >= 0 {
		l = pool.idle[last]
		pool.idle = pool.idle[:last]
	}
	pool.mu.Unlock()
	index, err := l.ask(member, r)
	pool.mu.Lock()
	defer pool.mu.Unlock()
	pool.idle = append(pool.idle, l)
	return index, err
}

// link is a connection to the leader, with one request at a time.
type link struct {
	leader raft.ServerAddress // empty without a working connection
	conn   net.Conn
	in     *bufio.Reader
}

// ask sends a request to the present leader, and returns its answer.
func (l *link) ask(member *raft.Raft, r request) (uint64, error) {
	leader, _ := member.LeaderWithID()
	if leader == "" {
		return 0, raft.ErrNotLeader
	}
	if leader != l.leader {
		conn, err := net.Dial("tcp", forwardAddress(string(leader)))
		if err != nil {
			return 0, err
		}
		if l.conn != nil {
			l.conn.Close()
		}
		l.leader = leader
		l.conn = conn
		l.in = bufio.NewReader(conn)
	}
	index, err := l.exchange(r)
	if err != nil {
		l.leader = ""
		return 0, fmt.Errorf("forward to %s: %w", leader, err)
	}
	return index, nil
}

func (l *link) exchange(r request) (uint64, error) {
	err := r.write(l.conn)
	if err != nil {
		return 0, err
	}
	return binary.ReadUvarint(l.in)
}
