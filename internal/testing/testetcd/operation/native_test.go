// SPDX-License-Identifier: Apache-2.0

package operation

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"evensong/client"
	"evensong/replicated"
)

// The native clients of TestMixBesideNativeClients.

const (
	senders      = 100
	messageBytes = 1_000_000
	copiers      = 4
	senderGroup  = "large"
)

// runNative runs the native clients until ctx ends. No sender may lose its session.
func (m *mix) runNative(ctx context.Context, seed uint64) {
	var running sync.WaitGroup
	var sent atomic.Int64
	message := make([]byte, messageBytes)
	for range senders {
		running.Go(func() {
			err := m.send(ctx, message, &sent)
			if ctx.Err() == nil && m.d.Running() {
				m.t.Errorf("a sender has lost its session: %v", err)
			}
		})
	}
	clients := map[string]func(context.Context) error{"receiver": m.receive, "paused receiver": m.joinAndPause}
	for i := range copiers {
		clients[fmt.Sprint("copy ", i)] = m.copyStore
	}
	for name, do := range clients {
		r := rand.New(rand.NewPCG(seed, uint64(name[len(name)-1])+uint64(len(name))<<8))
		running.Go(func() {
			for ctx.Err() == nil {
				m.count(ctx, r, name, do)
			}
		})
	}
	running.Wait()
	m.t.Logf("%d senders have sent %d messages of %d bytes", senders, sent.Load(), messageBytes)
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

// copyStore copies all of etcd's keys, and follows their changes for some seconds.
func (m *mix) copyStore(ctx context.Context) error {
	s, err := replicated.Open(ctx, m.d.Addr, "etcd", replicated.WithCodec(replicated.Raw{}))
	if err != nil {
		return err
	}
	defer s.Close()
	_, err = replicated.OpenMap[string](ctx, s, "keys")
	if err != nil {
		return err
	}
	select {
	case <-ctx.Done():
	case <-time.After(3 * time.Second):
	}
	return nil
}
