// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"evensong/internal/proto/update"
)

// Each way to write refuses a value that JSON would change, and leaves the entry alone.
func TestChangedValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type object = map[string]any
		s, ctx := newCluster(t, 1).open(), t.Context()
		exact, err1 := OpenMap[struct{ ID int64 }](ctx, s, "m")
		m, err2 := OpenMap[object](ctx, s, "m")
		machine, err3 := OpenMachine(ctx, s, "machine", func() *hooked { return &hooked{} })
		must(t, err1, err2, err3)
		const id = 1234567890123456789
		must(t, exact.Put(ctx, "k", struct{ ID int64 }{id}))
		set := func(name string, v any) error {
			_, err := m.Update(ctx, "k", func(o object) (object, error) {
				o[name] = v
				return o, nil
			})
			return err
		}
		bad := object{"hash": "\x9f"}
		_, do := machine.Do(ctx, "\x9f")
		for i, err := range []error{
			m.Put(ctx, "k", bad), m.PutAsync(ctx, "k", bad), m.PutEphemeral(ctx, "k", bad), set("ID", "\x9f"), do,
			s.Transact(ctx, func(tx *Tx) error {
				m.In(tx).Put("k", bad)
				return nil
			}),
		} {
			if err == nil || !strings.Contains(err.Error(), "not valid UTF-8") {
				t.Error(i, err)
			}
		}
		if err := set("Seen", true); err != nil { // the stored number stays
			t.Error(err)
		}
		copyID := func(o object) (object, error) {
			o["Copy"] = o["ID"]
			return o, nil
		}
		_, copied := m.Update(ctx, "k", copyID)
		for i, err := range []error{copied, s.Transact(ctx, func(tx *Tx) error {
			o, err := m.In(tx).Get("k")
			o, _ = copyID(o)
			m.In(tx).Put("k", o)
			return err
		})} {
			if err == nil || !strings.Contains(err.Error(), "1234567890123456789 would become") {
				t.Error(i, err)
			}
		}
		v, err := exact.Get(ctx, "k")
		if v.ID != id || err != nil {
			t.Error(v, err)
		}
		err = set("ID", 7)
		o, _ := m.Peek("k")
		if err != nil || o["ID"] != 7.0 {
			t.Error(o, err)
		}
	})
}

// A transaction is refused only for the newest value of an entry, and not for one that an old copy has.
func TestRefusalFromOldValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx := newCluster(t, 1).open(), t.Context()
		exact, err1 := OpenMap[int64](ctx, s, "m")
		m, err2 := OpenMap[any](ctx, s, "m")
		must(t, err1, err2, exact.Put(ctx, "k", 1234567890123456789))
		err := s.Transact(ctx, func(tx *Tx) error {
			v, err := m.In(tx).Get("k")
			if v != 7.0 {
				err = errors.Join(err, exact.Put(ctx, "k", 7))
			}
			m.In(tx).Put("k", []any{v})
			return err
		})
		if err != nil {
			t.Error(err)
		}
	})
}

// filler answers with a text of any length.
type filler struct{ N int }

func (*filler) Apply(Moment, int) int { return 0 }

func (*filler) Answer(_ Share, question string) string { return strings.Repeat("x", 4*len(question)-2) }

// The stated limits of Ask hold, also with the longest name.
func TestAskLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ctx := newCluster(t, 1).open(), t.Context()
		name := strings.Repeat("n", update.MaxName-len(update.SnapshotSuffix))
		o, err := OpenMachine(ctx, s, name, func() *filler { return &filler{} })
		must(t, err)
		answers, err := Ask(ctx, o, strings.Repeat("q", update.MaxSmallValue/4))
		if err != nil || len(answers) != 1 || len(answers[0]) != update.MaxSmallValue-2 {
			t.Error(len(answers), err)
		}
		for size, want := range map[int]string{
			update.MaxSmallValue/4 + 1: "answer has 1048580 bytes; return at most 1048576",
			750<<10 - 2:                "answer has",
			800_000:                    "question has 800002 bytes; use at most 786",
		} {
			if _, err := Ask(ctx, o, strings.Repeat("q", size)); err == nil || !strings.Contains(err.Error(), want) {
				t.Error(size, err)
			}
		}
	})
}
