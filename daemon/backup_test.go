// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

type sum struct{ N int }

func (m *sum) Apply(_ replicated.Moment, n int) int {
	m.N += n
	return m.N
}

// addToMachine adds to a state machine at a member, and returns its sum.
func (s *service) addToMachine(name string, n int) int {
	ctx := testwait.Context(s.t)
	space := must(s.members[name].Open(ctx, "jobs"))
	defer space.Close()
	return must(must(replicated.OpenMachine(ctx, space, "sum", func() *sum { return &sum{} })).Do(ctx, n))
}

// A backup goes into a new cluster right after its start, and later over other data.
func TestRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, ctx := newService(t, "abc"), testwait.Context(t)
		var backup, stale bytes.Buffer
		wantError(t, old.members["a"].Export(ctx, &backup, ExportOptions{}), "nothing to export")
		old.add("a", 7, 7)
		old.addToMachine("a", 5)
		old.check(old.members["b"].Export(ctx, &backup, ExportOptions{}))
		old.stop("b", "c")
		time.Sleep(time.Second)
		wantError(t, old.members["a"].Export(within(t, time.Second), &stale, ExportOptions{}), "updates are waiting")
		old.check(old.members["a"].Export(ctx, &stale, ExportOptions{Space: "shop", Stale: true}))

		s := newService(t, "")
		x := s.start("x", "xyz")
		s.start("y", "xyz")
		done := make(chan error)
		go func() { done <- x.Import(ctx, bytes.NewReader(backup.Bytes()), ImportOptions{}) }()
		time.Sleep(20 * time.Second) // longer than a request waits
		s.start("z", "xyz")
		s.check(<-done)
		s.add("y", 1, 8)
		s.addToMachine("y", 1)

		restore := func(text string, o ImportOptions) error { return x.Import(ctx, strings.NewReader(text), o) }
		text := backup.String()
		wantError(t, restore(text, ImportOptions{}), "nothing was changed", "the option Replace")
		wantError(t, restore(text[:len(text)/2], ImportOptions{Exact: true}), "nothing was changed")
		wantError(t, restore("hello\n", ImportOptions{}), "nothing was changed")
		wantError(t, restore(text, ImportOptions{Exact: true, Keep: true}), "omit the option Keep")
		s.check(restore(stale.String(), ImportOptions{Keep: true}))
		s.add("z", 1, 9)
		s.check(restore(text, ImportOptions{Exact: true}))
		s.add("z", 0, 7)
		if s.addToMachine("z", 0) != 5 {
			t.Error("DATA: the state machine is not restored")
		}
		s.check(x.UpgradeData(ctx))
		s.check(x.AcknowledgeLoss(ctx))
	})
}

// fragileSum panics at a negative number.
type fragileSum struct{ sum }

func (m *fragileSum) Apply(at replicated.Moment, n int) int {
	if n < 0 {
		panic("negative")
	}
	return m.sum.Apply(at, n)
}

// These are the steps of "An operation stops all copies" in docs/recovery.md.
func TestDeleteOperationFromExport(t *testing.T) {
	captureLog(t)
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, "abc")
		ctx := testwait.Context(t)
		a := s.members["a"]
		add := func(n int) (int, error) {
			space := must(a.Open(ctx, "jobs"))
			defer space.Close()
			m, err := replicated.OpenMachine(ctx, space, "sum", func() *fragileSum { return &fragileSum{} })
			if err != nil {
				return 0, err
			}
			return m.Do(ctx, n)
		}
		must(add(5))
		_, err := add(-1)
		wantError(t, err, "negative")
		_, err = add(1)
		wantError(t, err, "negative")
		position := must(strconv.Atoi(regexp.MustCompile(`operation (\d+)`).FindStringSubmatch(err.Error())[1]))

		var backup strings.Builder
		s.check(a.Export(ctx, &backup, ExportOptions{}))
		line := regexp.MustCompile(fmt.Sprintf(`.*"%016x".*\n`, position))
		edited := line.ReplaceAllString(backup.String(), "")
		s.check(a.Import(ctx, strings.NewReader(edited), ImportOptions{Exact: true, Edited: true}))
		got, err := add(2)
		if got != 7 {
			t.Errorf("DATA: the sum is %d, want 7: %v", got, err)
		}
	})
}

func TestImportAboveLimitIsErrFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		d := newService(t, "").startWith("a", "a", func(c *Config) { c.DataLimit = 1 << 20 })
		m := must(replicated.OpenMap[string](ctx, must(d.Open(ctx, "one")), "m"))
		check(m.Put(ctx, "k", strings.Repeat("a", 600_000)))
		var file strings.Builder
		check(d.Export(ctx, &file, ExportOptions{Space: "one"}))
		for _, exact := range []bool{false, true} {
			err := d.Import(ctx, strings.NewReader(file.String()), ImportOptions{Space: "two", Exact: exact})
			wantError(t, err, "DataLimit")
			if !errors.Is(err, replicated.ErrFull) {
				t.Errorf("Exact is %v: the error does not match ErrFull: %v", exact, err)
			}
		}
		check(m.Put(ctx, "k", "changed"))
		err := d.Import(ctx, strings.NewReader(file.String()), ImportOptions{})
		if err == nil || errors.Is(err, replicated.ErrFull) {
			t.Errorf("an import over another value: %v", err)
		}
	})
}
