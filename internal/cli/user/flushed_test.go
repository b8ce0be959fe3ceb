// SPDX-License-Identifier: Apache-2.0

package user

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"

	"evensong/client"
	"evensong/internal/cli"
	"evensong/internal/proto/flush"
	"evensong/internal/testing/testwait"
	"evensong/vsync"
)

func TestLeavesFlushedGroup(t *testing.T) {
	_, address := alone(t, "d")
	silent, keyboard := io.Pipe()
	defer keyboard.Close()
	for name, command := range map[string]func(context.Context, cli.Options, string) error{
		"sub": func(ctx context.Context, o cli.Options, group string) error {
			return Subscribe(ctx, Subscription{Options: o, Groups: []string{"plain", group}}, io.Discard)
		},
		"join": func(ctx context.Context, o cli.Options, group string) error {
			return Converse(ctx, Conversation{Options: o, Group: group}, silent, io.Discard, io.Discard)
		},
	} {
		for _, scheme := range []string{"", "evensong://"} {
			ctx := testwait.Context(t)
			group := name + scheme
			c, err := vsync.Dial(ctx, address, vsync.WithAutoFlush(), vsync.WithFlushTimeout(0))
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			err = c.Join(ctx, group)
			if err != nil {
				t.Fatal(err)
			}
			awaitFlushedView(ctx, t, c)
			err = command(ctx, cli.Options{Address: scheme + address}, group)
			exit, ok := errors.AsType[*cli.ExitError](err)
			if !ok || exit.Code != cli.ExitUsage || !strings.Contains(err.Error(), group+" uses flush") {
				t.Fatalf("%s: %v", group, err)
			}
			awaitFlushedView(ctx, t, c)
		}
	}
}

func awaitFlushedView(ctx context.Context, t *testing.T, c *vsync.Conn) {
	t.Helper()
	for isView := false; !isView; {
		ev, err := c.Next(ctx)
		if err != nil {
			t.Fatal(err)
		}
		_, isView = ev.(*vsync.View)
	}
}

// Only a member's answer for a view of this session shows that a group uses flush.
func TestRecognizesFlush(t *testing.T) {
	const little = "\x01\x00\x00\x00\x02\x00\x00\x00\x03\x00\x00\x00"
	const big = "\x00\x00\x00\x01\x00\x00\x00\x02\x00\x00\x00\x03"
	view := &client.View{Group: "g", ID: client.ViewID{1, 2, 3}, Members: []string{"#f#d", me}}
	later := &client.View{Group: "g", ID: client.ViewID{1, 2, 4}, Members: view.Members}
	for name, row := range map[string]struct {
		edit func(*client.Message)
		want bool
	}{
		"answer":        {func(*client.Message) {}, true},
		"big-endian":    {func(m *client.Message) { m.Data = []byte(big) }, true},
		"other data":    {func(m *client.Message) { m.Data = []byte("twelve bytes") }, false},
		"no data":       {func(m *client.Message) { m.Data = nil }, false},
		"other type":    {func(m *client.Message) { m.Type = 0 }, false},
		"other service": {func(m *client.Message) { m.Service = client.Agreed }, false},
		"other group":   {func(m *client.Message) { m.Groups = []string{"h"} }, false},
		"two groups":    {func(m *client.Message) { m.Groups = []string{"g", "h"} }, false},
		"no member":     {func(m *client.Message) { m.Sender = "#x#d" }, false},
	} {
		m := &client.Message{
			Sender: "#f#d", Groups: []string{"g"}, Service: client.FIFO, Type: flush.TypeFlushOK, Data: []byte(little),
		}
		row.edit(m)
		for i, events := range [][]client.Event{{view, m}, {view, later, m}, {m, view}} {
			var detector flushDetector
			got := false
			for _, ev := range events {
				got = detector.detects(ev)
			}
			if got != row.want {
				t.Errorf("%s, order %d: got %v, want %v", name, i, got, row.want)
			}
		}
	}
}

func TestUserWarnsOfFlushOnce(t *testing.T) {
	view := &client.View{Group: "g", Cause: client.CausedByJoin, Joined: me, Members: []string{"#f#d", me}}
	m := &client.Message{
		Sender: "#f#d", Groups: []string{"g"}, Service: client.FIFO, Type: flush.TypeFlushOK, Data: make([]byte, 12),
	}
	var out strings.Builder
	err := Run(t.Context(), answering{newFakeConn(view, m, m)}, strings.NewReader("q\n"), io.Discard, &out)
	if err != nil || strings.Count(out.String(), "g uses flush") != 1 {
		t.Errorf("%v:\n%s", err, &out)
	}
}
