// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"time"

	client "github.com/nats-io/nats.go"

	"evensong/bench/run"
)

const (
	natsData  = "bench.data"
	natsHello = "bench.hello"
)

// natsLink receives through a channel, which is the fastest way of the client.
type natsLink struct {
	conn *client.Conn
	in   chan *client.Msg
}

func (l *natsLink) Send(_ context.Context, _ string, payload []byte) error {
	return l.conn.Publish(natsData, payload)
}

func (l *natsLink) Receive(ctx context.Context, f func([]byte) error) (err error) {
	for err == nil {
		select {
		case m := <-l.in:
			err = f(m.Data)
			continue
		default:
		}
		select {
		case m := <-l.in:
			err = f(m.Data)
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return err
}

// natsMember is the role of a member that is a client of a NATS server. It has the arguments of run.EvensongMember.
func natsMember(ctx context.Context, args []string, in io.Reader, out io.Writer) error {
	n, err := strconv.Atoi(args[2])
	if err != nil {
		return err
	}
	conn, err := run.Dial(func() (*client.Conn, error) { return client.Connect(args[0], client.NoReconnect()) })
	if err != nil {
		return err
	}
	defer conn.Close()
	l := &natsLink{conn, make(chan *client.Msg, 1<<20)}
	if _, err := conn.ChanSubscribe(natsData, l.in); err != nil {
		return err
	}
	// Servers exchange the subscriptions of their clients in order. So when all members have received a greeting from
	// all, data reaches all.
	greetings := make(chan *client.Msg, 1<<16)
	greet, err := conn.ChanSubscribe(natsHello, greetings)
	if err != nil {
		return err
	}
	heard := map[string]bool{}
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for begin := time.Now(); len(heard) < n; {
		select {
		case m := <-greetings:
			heard[string(m.Data)] = true
		case <-tick.C:
			if time.Since(begin) > 30*time.Second {
				return fmt.Errorf("only %d of %d members are connected", len(heard), n)
			}
		}
		if err := conn.Publish(natsHello, []byte(args[1])); err != nil {
			return err
		}
		if err := conn.Flush(); err != nil {
			return err
		}
	}
	if err := greet.Unsubscribe(); err != nil {
		return err
	}
	return run.Member(ctx, l, args[1:], in, out)
}
