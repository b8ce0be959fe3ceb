// SPDX-License-Identifier: Apache-2.0

package vsync

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"

	"evensong/client"
	"evensong/internal/testing/testwait"
)

func TestLongNames(t *testing.T) {
	addr := "evensong://" + alone(t)
	for _, size := range []int{31, 32, 255} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			ctx := testwait.Context(t)
			group := strings.Repeat("g", size)
			a := dial(t, addr, strings.Repeat("a", size-len("##d")))
			b := dial(t, addr, strings.Repeat("b", size-len("##d")))
			joined(t, group, a)
			joined(t, group, b, a)
			for _, to := range []string{group, b.PrivateGroup()} {
				must(t, a.Multicast(ctx, to, client.FIFO, 7, []byte("hello")))
				must(t, a.Unicast(ctx, to, b.PrivateGroup(), client.FIFO, 7, []byte("hello")))
				expectBothCasts(t, b, to)
			}
		})
	}
}

// expectBothCasts receives a multicast and then a subgroup cast.
func expectBothCasts(t *testing.T, c *Conn, group string) {
	t.Helper()
	for _, subgroup := range []bool{false, true} {
		m := next[*Message](t, c)
		isIntact := m.Type == 7 && string(m.Data) == "hello"
		if m.Group != group || m.Subgroup != subgroup || !isIntact {
			t.Fatalf("got %v, want a message of %s with Subgroup %v", m, group, subgroup)
		}
	}
}

// A session of the Spread protocol sees a long private name in its short form, and can send to that.
func TestShortFormOfLongName(t *testing.T) {
	addr := alone(t)
	ctx := testwait.Context(t)
	a := dial(t, addr, "a")
	b := dial(t, "evensong://"+addr, strings.Repeat("b", 100))
	must(t, b.Send(ctx, a.PrivateGroup(), nil))
	short := next[*Message](t, a).Sender
	must(t, a.Multicast(ctx, short, client.FIFO, 7, []byte("hello")))
	must(t, a.Unicast(ctx, short, short, client.FIFO, 7, []byte("hello")))
	must(t, a.Send(ctx, short, []byte("end")))
	expectBothCasts(t, b, b.PrivateGroup())
}

func TestTooLongNames(t *testing.T) {
	addr := alone(t)
	ctx := testwait.Context(t)
	for scheme, limit := range map[string]int{"": 31, "evensong://": 255} {
		c := dial(t, scheme+addr, fmt.Sprint("c", limit), WithAutoFlush())
		group := strings.Repeat("g", limit+1)
		private := "#" + group[len("##d"):] + "#d"
		for i, err := range []error{
			c.Join(ctx, group),
			c.Send(ctx, private, nil),
			c.Unicast(ctx, private, private, client.Agreed, 0, nil),
			replicaOfText("", nil).Run(ctx, c, group),
		} {
			if !errors.Is(err, ErrIllegalGroup) || !strings.Contains(err.Error(), fmt.Sprint(limit)) {
				t.Errorf("call %d with a limit of %d: %v", i, limit, err)
			}
		}
	}
}

// replicaOfText returns a Replica that appends updates to a text. It reports the text when ready, and after updates.
func replicaOfText(text string, report chan<- string) Replica {
	return Replica{
		Ready: func() { report <- text },
		Apply: func(m *Message) {
			text += string(m.Data)
			report <- text
		},
		Save: func(w io.Writer) error {
			_, err := io.WriteString(w, text)
			return err
		},
		Load: func(r io.Reader) error {
			data, err := io.ReadAll(r)
			text = string(data)
			return err
		},
	}
}

func TestTransferWithLongNames(t *testing.T) {
	addr := "evensong://" + alone(t)
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(testwait.Context(t))
	defer cancel()
	group := strings.Repeat("g", 255)
	want := ""
	for _, letter := range []string{"a", "b", "c"} {
		c := dial(t, addr, strings.Repeat(letter, 252), WithAutoFlush())
		texts := make(chan string, 10)
		running.Go(func() { texts <- fmt.Sprint(replicaOfText("", texts).Run(ctx, c, group)) })
		got := <-texts
		if got != want {
			t.Fatalf("%s begins with %q, want %q", letter, got, want)
		}
		must(t, c.Send(ctx, group, []byte(letter)))
		<-texts
		want += letter
	}
}
