// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"runtime"
	"sync/atomic"
	"time"

	"evensong/bench/run"
	"evensong/internal/proto/frame"
	"evensong/internal/testing/testwire"
)

const (
	largeGroup = "large"
	// clientsPerGroup is the size of the idle clients' groups. One client in so many also joins the large group.
	clientsPerGroup = 5
	// settleTime is the time before the daemon's memory is read.
	settleTime = 3 * time.Second
	// patience bounds a wait for a daemon.
	patience = 2 * time.Minute
)

// measureClients finds a daemon's memory for an idle client, and the time for the joins of a large group.
func (b *bench) measureClients(ctx context.Context, c *run.Cluster) error {
	err := c.StartRing(ctx, 1, nil)
	if err != nil {
		return err
	}
	members := b.o.clients / clientsPerGroup
	before, _ := c.Daemons[0].Memory()
	b.Say("clients: connecting %d", b.o.clients)
	var all []*viewer
	for i := range b.o.clients {
		conn, err := net.Dial("unix", c.Daemons[0].Unix)
		if err != nil {
			return err
		}
		defer conn.Close()
		v, err := newViewer(conn, fmt.Sprint("c", i))
		if err == nil {
			err = v.join(fmt.Sprint("g", i%members))
		}
		if err != nil {
			return err
		}
		all = append(all, v)
	}
	err = run.Pause(ctx, settleTime)
	if err != nil {
		return err
	}
	after, _ := c.Daemons[0].Memory()
	b.r.add(fmt.Sprintf("%d idle clients: memory for each, KiB", len(all)), (after-before)/float64(len(all))/1024)

	b.Say("clients: %d join one group", members)
	begin := time.Now()
	for i, v := range all[:members] {
		err := v.join(largeGroup)
		if err == nil {
			err = v.awaitMembers(ctx, i+1)
		}
		if err != nil {
			return err
		}
	}
	for _, v := range all[:members] {
		err := v.awaitMembers(ctx, members)
		if err != nil {
			return err
		}
	}
	b.r.add(fmt.Sprintf("%d joins of one group, in turn, s", members), time.Since(begin).Seconds())
	return nil
}

// A viewer is a client that only counts the members of its views. Package client would decode their names, and so take
// more CPU time than the daemon.
type viewer struct {
	conn    net.Conn
	private string
	members atomic.Int64          // in the last view of the large group
	lost    atomic.Pointer[error] // why the session has ended
}

// newViewer opens a session, and reads until the connection ends.
func newViewer(conn net.Conn, user string) (*viewer, error) {
	_ = conn.SetDeadline(time.Now().Add(patience)) // the next call fails too
	private, err := testwire.Handshake(conn, user)
	if err != nil {
		return nil, fmt.Errorf("connect %s: %w", user, err)
	}
	v := &viewer{conn: conn, private: private}
	go func() { v.lost.Store(new(v.read(bufio.NewReader(conn)))) }()
	return v, conn.SetDeadline(time.Time{})
}

func (v *viewer) read(in io.Reader) error {
	header := make([]byte, frame.HeaderSize)
	var body []byte
	for {
		_, err := io.ReadFull(in, header)
		if err != nil {
			return err
		}
		h := frame.ParseHeader(header)
		if fault := h.CheckDaemon(); fault != frame.FaultNone {
			return fmt.Errorf("malformed frame: %v", fault)
		}
		if len(body) < h.BodySize() {
			body = make([]byte, 2*h.BodySize())
		}
		_, err = io.ReadFull(in, body[:h.BodySize()])
		if err != nil {
			return err
		}
		if h.Type.Kind() == frame.KindView && string(h.Name) == largeGroup {
			v.members.Store(int64(h.NumGroups))
		}
		runtime.Gosched() // a thousand readers take turns, as if each were a process
	}
}

func (v *viewer) join(group string) error {
	_, err := v.conn.Write(frame.AppendJoin(nil, v.private, group))
	return err
}

// awaitMembers waits until the client sees so many members in the large group.
func (v *viewer) awaitMembers(ctx context.Context, members int) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for v.members.Load() != int64(members) {
		err := run.Pause(ctx, 100*time.Microsecond)
		if lost := v.lost.Load(); lost != nil {
			err = *lost
		}
		if err != nil {
			return fmt.Errorf("%s sees %d members, want %d: %w", v.private, v.members.Load(), members, err)
		}
	}
	return nil
}
