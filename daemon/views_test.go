// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// describeView writes a voter in upper case, an absent member with "-", and an incomplete voter with "?".
func describeView(v View) string {
	var text string
	for _, m := range v.Members {
		switch {
		case !m.IsVoter:
			text += m.Name
		case !m.Connected:
			text += strings.ToUpper(m.Name) + "-"
		case !m.Complete:
			text += strings.ToUpper(m.Name) + "?"
		default:
			text += strings.ToUpper(m.Name)
		}
	}
	return fmt.Sprint(text, " ", v.Quorum, " ", v.MayStop)
}

// A viewer records the views of a member.
type viewer struct {
	t    *testing.T
	mu   sync.Mutex
	seen []string
	err  error
}

func (w *viewer) follow(views iter.Seq2[View, error]) {
	for v, err := range views {
		w.mu.Lock()
		w.seen, w.err = append(w.seen, describeView(v)), err
		w.mu.Unlock()
		clear(v.Members)
	}
}

// want checks the last view after some time. The views before it must not have another quorum, or repeat each other.
func (w *viewer) want(after time.Duration, last string) {
	w.t.Helper()
	time.Sleep(after)
	w.mu.Lock()
	defer w.mu.Unlock()
	seen := w.seen
	w.seen = nil
	if len(seen) == 0 || seen[len(seen)-1] != last || len(slices.Compact(slices.Clone(seen))) != len(seen) {
		w.t.Fatalf("VIEWS: got %q, want %q at the end", seen, last)
	}
	if strings.Contains(last, "true") && strings.Contains(fmt.Sprint(seen), "false") {
		w.t.Fatalf("VIEWS: a change of the ring has cleared the quorum: %q", seen)
	}
}

func TestViews(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, "abc")
		a := s.members["a"]
		h := s.rig.Host(letterAddr('a'))
		h.Locked(func() { h.Out.Delay = 20 * time.Millisecond }) // so that a change of the ring outlasts viewInterval
		s.add("a", 1, 1)
		slow, stop := iter.Pull2(a.Views(t.Context()))
		defer stop()
		_, _, _ = slow()
		w := &viewer{t: t}
		go w.follow(a.Views(t.Context()))
		w.want(time.Second, "ABC true [a b c]")
		s.rig.Host(letterAddr('c')).SetPart(1)
		w.want(3*time.Second, "ABC- true [c]")
		s.rig.Host(letterAddr('c')).SetPart(0)
		w.want(5*time.Second, "ABC true [a b c]")
		check(a.RemoveVoter(t.Context(), "c"))
		w.want(time.Second, "ABc true []")
		s.stop("b")
		w.want(time.Second, "A?B-c false []")
		if v, err, _ := slow(); err != nil || describeView(v) != "A?B-c false []" {
			t.Errorf("VIEWS: a slow loop gets %s (%v)", describeView(v), err)
		}

		ctx, cancel := context.WithCancel(t.Context())
		var last error
		for _, last = range a.Views(ctx) {
			cancel()
		}
		cancel()
		s.stop("a")
		w.want(time.Second, " false []")
		if !errors.Is(last, context.Canceled) || !errors.Is(w.err, errStopped) {
			t.Errorf("the loops end with %v and %v", last, w.err)
		}
	})
}
