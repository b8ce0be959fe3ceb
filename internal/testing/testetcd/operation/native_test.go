// SPDX-License-Identifier: Apache-2.0

package operation

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"evensong/client"
	"evensong/internal/testing/testetcd/outside"
	"evensong/replicated"
)

// The native clients of TestMixBesideNativeClients.

const (
	senders       = 100
	messageBytes  = 1_000_000
	copiers       = 4
	lastingCopies = 2
	senderGroup   = "large"
)

// runNative runs the native clients until ctx ends. No sender may lose its session.
func (m *mix) runNative(ctx context.Context, seed uint64) {
	var running sync.WaitGroup
	var sent, lost atomic.Int64
	message := make([]byte, messageBytes)
	for range senders {
		running.Go(func() {
			err := m.send(ctx, message, &sent)
			if ctx.Err() == nil && lost.Add(1) == 1 {
				m.t.Errorf("a sender has lost its session: %v", err)
			}
		})
	}
	again := func(i uint64, name string, do func(context.Context) error) {
		r := rand.New(rand.NewPCG(seed, abusers+i))
		for ctx.Err() == nil {
			m.count(ctx, r, name, do)
		}
	}
	for i := range uint64(copiers) {
		running.Go(func() { again(i, "native copies", m.copyOnce) })
	}
	running.Go(func() { again(copiers, "receivers", m.receive) })
	running.Go(func() { again(copiers+1, "paused receivers", m.joinAndPause) })
	running.Wait()
	m.t.Logf("%d senders have sent %d messages, and lost %d sessions", senders, sent.Load(), lost.Load())
	if sent.Load() < senders {
		m.t.Error("the senders make no progress")
	}
}

func (m *mix) dial(ctx context.Context, options ...client.Option) (*client.Conn, error) {
	return client.Dial(ctx, "evensong://"+m.d.Addr, options...)
}

// send sends messages without a pause, until it fails.
func (m *mix) send(ctx context.Context, message []byte, sent *atomic.Int64) error {
	c, err := m.dial(ctx)
	if err != nil {
		return err
	}
	defer c.Abort()
	for {
		err = c.Send(ctx, senderGroup, message)
		if err != nil {
			return err
		}
		sent.Add(1)
	}
}

func (m *mix) receive(ctx context.Context) error {
	c, err := m.dial(ctx)
	if err != nil {
		return err
	}
	defer c.Abort()
	err = c.Join(ctx, senderGroup)
	for err == nil {
		_, err = c.Next(ctx)
	}
	return err
}

// joinAndPause fills the daemon's memory for queues.
func (m *mix) joinAndPause(ctx context.Context) error {
	c, err := m.dial(ctx, client.WithReceiveQueue(messageBytes))
	if err != nil {
		return err
	}
	defer c.Abort()
	err = c.Join(ctx, senderGroup)
	if err == nil {
		<-ctx.Done()
	}
	return err
}

// openCopy copies all of etcd's keys. The copy follows their changes until its space is closed.
func (m *mix) openCopy(ctx context.Context) (*replicated.Space, error) {
	s, err := replicated.Open(ctx, m.d.Addr, "etcd", replicated.WithCodec(replicated.Raw{}))
	if err != nil {
		return nil, err
	}
	_, err = replicated.OpenMap[string](ctx, s, "keys")
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (m *mix) copyOnce(ctx context.Context) error {
	s, err := m.openCopy(ctx)
	if err != nil {
		return err
	}
	return s.Close()
}

// keepCopies opens copies that last for the whole test. A busy daemon can be too slow to complete a later one.
func (m *mix) keepCopies() {
	for range lastingCopies {
		s, err := m.openCopy(m.t.Context())
		outside.Check(m.t, err)
		m.t.Cleanup(func() { _ = s.Close() })
	}
}
