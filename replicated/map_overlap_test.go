// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
)

// An ephemeral entry returns after the ephemeral entry of another program, however short that was. It stays away after
// each other write.
func TestEphemeralOverlap(t *testing.T) {
	for _, test := range []struct {
		steps []string
		want  string
	}{
		{[]string{"ephemeral", "end"}, "k:1"},
		{[]string{"ephemeral", "ephemeral", "delete"}, "k:1"},
		{[]string{"ephemeral", "reconnect", "end"}, "k:1"},
		{[]string{"ephemeral"}, "k:2"},
		{[]string{"delete"}, ""},
		{[]string{"put", "delete"}, ""},
		{[]string{"ttl", "delete"}, ""},
		{[]string{"put", "ephemeral", "end"}, ""},
		{[]string{"ephemeral", "put", "delete"}, ""},
		{[]string{"ephemeral", "own delete", "end"}, ""},
		{[]string{"ephemeral", "own delete prefix"}, ""},
		{[]string{"ephemeral", "own delete all"}, ""},
	} {
		for _, pause := range []time.Duration{0, 10 * time.Second} {
			synctest.Test(t, func(t *testing.T) {
				t.Log(test.steps, pause)
				c := newCluster(t, 1)
				s, other, ctx := c.open(), c.open(), t.Context()
				m, theirs := openInts(t, s, "m"), openInts(t, other, "m")
				steps := map[string]func() error{
					"ephemeral":         func() error { return theirs.PutEphemeral(ctx, "k", 2) },
					"put":               func() error { return theirs.Put(ctx, "k", 3) },
					"ttl":               func() error { return theirs.PutTTL(ctx, "k", 4, time.Hour) },
					"delete":            func() error { return theirs.Delete(ctx, "k") },
					"end":               other.Close,
					"own delete":        func() error { return m.Delete(ctx, "k") },
					"own delete prefix": func() error { return second(m.DeletePrefix(ctx, "k")) },
					"own delete all":    func() error { return second(s.DeleteAll(ctx)) },
					"reconnect": func() error {
						synctest.Wait()
						c.Cut(0)
						return second(theirs.Get(ctx, "k"))
					},
				}
				other.keepSession() // before its first lease, a program takes a deleted entry for an expired one
				must(t, m.PutEphemeral(ctx, "k", 1))
				time.Sleep(1100 * time.Millisecond)
				for _, step := range test.steps {
					must(t, steps[step]())
					time.Sleep(pause)
				}
				time.Sleep(2 * time.Second)
				wantAll(t, m, test.want)
				must(t, m.Delete(ctx, "k"))
				time.Sleep(time.Second)
				s.mu.Lock()
				if len(s.puts) > 0 {
					t.Error("the space still tracks", s.puts)
				}
				s.mu.Unlock()
				must(t, s.Close(), other.Close())
			})
		}
	}
}

// The change of the other program's entry can come before the answer to the program's own put.
func TestOverlapBeforeAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCluster(t, 1).open()
		m := openInts(t, s, "m")
		op := m.put(put, "k", 1)
		op.makeEphemeral(op.value)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.submit(op)
		later := frame.NativeChanges(nil).Append(&frame.NativeChanged{Position: 9, Key: []byte("k"), Ephemeral: true})
		s.untrackPuts()
		s.notePuts(m.object, &frame.NativeChangeInfo{Changes: later})
		if got := s.puts[place{"m", "k"}]; got.ephemeral != 9 || op.answer.outcome == update.Done {
			t.Error(got)
		}
	})
}
