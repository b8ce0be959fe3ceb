// SPDX-License-Identifier: Apache-2.0

package user

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"evensong/client"
	"evensong/daemon"
	"evensong/internal/cli"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testwait"
)

// alone starts a daemon in a cluster of its own.
func alone(t *testing.T, name string) (d *daemon.Daemon, address string) {
	t.Helper()
	d = testdaemon.OnSockets(t).Start(daemon.Config{Name: name, Cluster: t.Name() + name})
	return d, d.ListenAddrs()[0].String()
}

// meet joins a group and returns when it has so many members.
func meet(ctx context.Context, t *testing.T, address, group string, members int) *client.Conn {
	t.Helper()
	c, err := client.Dial(ctx, address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	if err := c.Join(ctx, group); err != nil {
		t.Fatal(err)
	}
	for {
		ev, err := c.Next(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if v, ok := ev.(*client.View); ok && len(v.Members) == members {
			return c
		}
	}
}

// TestSubscriptionMoves: a subscription with two addresses survives the loss of its daemon, and reports it beside the
// output.
func TestSubscriptionMoves(t *testing.T) {
	ctx := testwait.Context(t)
	a, first := alone(t, "a")
	_, second := alone(t, "b")
	var out, notices strings.Builder
	done := make(chan error, 1)
	go func() {
		s := Subscription{Options: cli.Options{Address: first + "," + second},
			Groups: []string{"chat"}, Format: Raw, Count: 1, Notices: &notices}
		done <- Subscribe(ctx, s, &out)
	}()
	meet(ctx, t, first, "chat", 2)
	a.Close()
	c := meet(ctx, t, second, "chat", 2)
	if err := c.Multicast(ctx, client.Agreed, 0, []byte("hello"), "chat"); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil || out.String() != "hello\n" {
		t.Errorf("%v, printed %q", err, out.String())
	}
	for _, want := range []string{"the session with " + first + " is lost", "connected to " + second + " as #"} {
		if !strings.Contains(notices.String(), want) {
			t.Errorf("no notice %q in:\n%s", want, notices.String())
		}
	}
}

// TestPublicationMoves: lines that come after the loss of a daemon are sent at the next one. The command does not claim
// that all messages were delivered.
func TestPublicationMoves(t *testing.T) {
	ctx := testwait.Context(t)
	a, first := alone(t, "a")
	_, second := alone(t, "b")
	before, after := meet(ctx, t, first, "chat", 1), meet(ctx, t, second, "chat", 1)
	lines, input := io.Pipe()
	told, done := new(watchedBuffer), make(chan error, 1)
	go func() {
		_, err := Publish(ctx, Publication{Options: cli.Options{Address: first + "," + second, Timeout: time.Minute},
			Groups: []string{"chat"}, Lines: lines, Service: client.Agreed, Notices: told})
		done <- err
	}()
	send := func(text string, to *client.Conn) {
		t.Helper()
		io.WriteString(input, text+"\n")
		ev, err := to.Next(ctx)
		if m, ok := ev.(*client.Message); !ok || string(m.Data) != text {
			t.Fatalf("%v, %v; want the message %s", ev, err, text)
		}
	}
	send("one", before)
	a.Close()
	told.waitFor(t, "the session with "+first+" is lost")
	told.waitFor(t, "\nevensong: connected to "+second)
	send("two", after)
	input.Close()
	if err := <-done; err == nil || !strings.Contains(err.Error(), "may not have been delivered") {
		t.Errorf("the command ended with %v", err)
	}
}

// TestPublicationInterrupted: while no daemon answers, the command reports that, and Ctrl-C ends it.
func TestPublicationInterrupted(t *testing.T) {
	defer func(before time.Duration) { silence = before }(silence)
	silence = 50 * time.Millisecond
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	a, first := alone(t, "a")
	lines, input := io.Pipe()
	defer input.Close()
	told, done := new(watchedBuffer), make(chan error, 1)
	go func() {
		addresses := first + ",unix:" + testcluster.ShortDir(t) + "/none"
		_, err := Publish(ctx, Publication{Options: cli.Options{Address: addresses},
			Groups: []string{"chat"}, Lines: lines, Service: client.Agreed, Notices: told})
		done <- err
	}()
	io.WriteString(input, "one\n")
	a.Close()
	told.waitFor(t, "\nevensong: no daemon accepts a session; this command tries again")
	interrupt()
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Errorf("the command ended with %v", err)
	}
}

// TestConversationMoves: a conversation in a pipe joins its group again at the next daemon, and continues.
func TestConversationMoves(t *testing.T) {
	ctx := testwait.Context(t)
	a, first := alone(t, "a")
	_, second := alone(t, "b")
	lines, input := io.Pipe()
	var out, errOut strings.Builder
	done := make(chan error, 1)
	go func() {
		done <- Converse(ctx, Conversation{Options: cli.Options{Address: first + "," + second, Timeout: time.Minute},
			Group: "chat", Service: client.Agreed}, lines, &out, &errOut)
	}()
	meet(ctx, t, first, "chat", 2)
	a.Close()
	c := meet(ctx, t, second, "chat", 2)
	io.WriteString(input, "hello\n")
	ev, err := c.Next(ctx)
	if m, ok := ev.(*client.Message); !ok || string(m.Data) != "hello" {
		t.Fatalf("%v, %v; want the message hello", ev, err)
	}
	input.Close()
	if err := <-done; err != nil {
		t.Errorf("%v\n%s%s", err, out.String(), errOut.String())
	}
	for _, want := range []string{"the session with " + first + " is lost", "connected to " + second, "(you): hello"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in:\n%s", want, out.String())
		}
	}
}

// slowMove calls a function before it returns the event Moved.
type slowMove struct {
	*roaming
	before func(ctx context.Context)
}

func (s slowMove) Next(ctx context.Context) (client.Event, error) {
	ev, err := s.roaming.Next(ctx)
	_, isMove := ev.(*client.Moved)
	if isMove {
		s.before(ctx)
	}
	return ev, err
}

// The last line can go to a new session before the receiver has handled Moved. The command still waits for that line.
func TestConversationEndsDuringMove(t *testing.T) {
	ctx := testwait.Context(t)
	a, first := alone(t, "a")
	_, second := alone(t, "b")
	options := cli.Options{Address: first + "," + second, Timeout: time.Minute}
	conn, err := watch(ctx, &options)
	if err != nil {
		t.Fatal(err)
	}
	lines, input := io.Pipe()
	slow := slowMove{conn.(*roaming), func(ctx context.Context) {
		_, _ = io.WriteString(input, "hello\n")
		_ = input.Close()
		_ = cli.Pause(ctx, 200*time.Millisecond) // no event shows that the command has begun to wait
	}}
	var out strings.Builder
	done := make(chan error, 1)
	go func() {
		c := Conversation{Options: options, Group: "chat", Service: client.Agreed}
		done <- converse(ctx, slow, c, newPlainScreen(lines, &out, io.Discard))
	}()
	meet(ctx, t, first, "chat", 2)
	_ = a.Close()
	err = <-done
	if err != nil || !strings.Contains(out.String(), "(you): hello") {
		t.Errorf("%v\n%s", err, &out)
	}
}
