// SPDX-License-Identifier: Apache-2.0

package machines_test

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/machines"
	"evensong/internal/proto/update"
	"evensong/replicated"
)

// notes is a state machine that collects texts, unless they ask for trouble.
type notes struct {
	hang  chan struct{} // Answer waits for it
	Texts []string
}

type note struct {
	Text string
	Fail bool
}

func newNotes() *notes { return &notes{} }

func (n *notes) Snapshot(w io.Writer) error {
	_, err := io.WriteString(w, strings.Join(n.Texts, "\n"))
	return err
}

func (n *notes) Restore(r io.Reader) error {
	b, err := io.ReadAll(r)
	if len(b) > 0 {
		n.Texts = strings.Split(string(b), "\n")
	}
	return err
}

func (n *notes) Apply(at Moment, add note) int {
	if add.Fail {
		n.Texts[len(n.Texts)] = add.Text
	}
	n.Texts = append(n.Texts, add.Text)
	return len(n.Texts)
}

// Answer counts the texts of the share with a word.
func (n *notes) Answer(share Share, word string) int {
	if n.hang != nil {
		<-n.hang
	}
	if word == "" { // the answer tells the state of the copy
		return len(n.Texts)
	}
	count := 0
	from, to := share.Range(len(n.Texts))
	for _, t := range n.Texts[from:to] {
		if strings.Contains(t, word) {
			count++
		}
	}
	return count
}

func openNotes(t *testing.T, s *space) *object[*notes, note, int] {
	t.Helper()
	return mustOpen(t, s, "notes", newNotes)
}

func (c *cluster) length(t *testing.T, o *object[*notes, note, int]) (n int) {
	t.Helper()
	must(t, o.Read(t.Context(), func(m *notes) { n = len(m.Texts) }))
	return n
}

// The log of a state machine stays short, and a program that comes late gets the whole state.
func TestMachineSnapshot(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		a, b := openNotes(t, c.open()), openNotes(t, c.open())
		long := strings.Repeat("x", 20<<10)
		for i := range 200 { // 4 MiB
			o := []*object[*notes, note, int]{a, b}[i%2]
			if n, err := o.Do(t.Context(), note{Text: long}); n != i+1 || err != nil {
				t.Fatal(n, err)
			}
		}
		synctest.Wait()
		size, pieces := c.Len("notes"), c.Len("notes"+update.SnapshotSuffix)
		if size > 130 || pieces < 5 {
			t.Errorf("%d entries in the log, %d in the snapshot", size, pieces)
		}
		c.Check(a.space.Close(), b.space.Close()) // otherwise their fresh snapshot would hide a loss
		late := openNotes(t, c.open())
		if n := c.length(t, late); n != 200 {
			t.Errorf("LOST: %d texts", n)
		}
		if n, err := late.Do(t.Context(), note{Text: "end"}); n != 201 || err != nil {
			t.Error(n, err)
		}
	})
}

// A program dies while it writes a snapshot. Another one writes the next.
func TestMachineDeadWriter(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		dies := c.open()
		a, b := openNotes(t, dies), openNotes(t, c.open())
		c.SetDelay(2 * time.Millisecond)
		long := note{Text: strings.Repeat("x", 20<<10)}
		done := 0
		first := c.Len("notes" + update.SnapshotSuffix)
		for ; !a.IsStoring(); done++ {
			perform(t, a, long)
			synctest.Wait()
		}
		for c.Len("notes"+update.SnapshotSuffix) == first {
			time.Sleep(100 * time.Microsecond)
		}
		head := c.Entries("notes" + update.SnapshotSuffix)[update.HeadKey].Version
		born := c.Entries("notes")[update.BornKey].Version
		c.Set(func() { c.Drop = 2 * machines.UploadWindow }) // the program sends no further piece, and says no goodbye
		dies.Close()
		time.Sleep(100 * time.Millisecond)
		c.Set(func() { c.Drop = 0 })
		if head != born || c.Len("notes") < done {
			t.Fatalf("the snapshot is complete; %d entries after %d operations", c.Len("notes"), done)
		}
		for range 150 {
			time.Sleep(50 * time.Millisecond)
			perform(t, b, long)
			done++
		}
		time.Sleep(10 * time.Second)
		if n := c.Len("notes"); n > 130 {
			t.Errorf("%d entries in the log", n)
		}
		if n := c.length(t, openNotes(t, c.open())); n != done {
			t.Errorf("%d texts, want %d", n, done)
		}
	})
}

// A program that loses its connection for some time continues with the others' state.
func TestMachineAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2).shortLog()
		a, b := openNotes(t, c.open()), openNotes(t, c.open())
		long := strings.Repeat("x", 8<<10)
		for round := range 3 {
			c.Cut(0)
			for range 60 {
				perform(t, b, note{Text: long})
			}
			time.Sleep(time.Duration(round) * 5 * time.Second)
			if n := c.length(t, a); n != 60*(round+1) {
				t.Errorf("%d texts", n)
			}
		}
		time.Sleep(10 * time.Second)
		a.Peek(func(*notes) {
			if a.Members() != 2 {
				t.Errorf("programs with a copy: %v", a.Members())
			}
		})
	})
}

// Only the first program uses its new state. A later one with another new state continues with the data.
func TestMachineFresh(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		for begin := range 3 {
			s := c.open()
			o := mustOpen(t, s, "sum", func() *plainSum { return &plainSum{Sum: 100 * (begin + 1)} })
			if n, err := o.Do(t.Context(), 1); n != 101+begin || err != nil {
				t.Errorf("program %d: %d, %v", begin, n, err)
			}
			s.Close()
		}
	})
}

// plainSum is a state machine with other operations than notes.
type plainSum struct{ Sum int }

func (s *plainSum) Apply(_ Moment, n int) int { s.Sum += n; return s.Sum }

// A panic in Apply stops the copy, and names the operation. The program continues.
func TestMachinePanic(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s := c.open()
		o := openNotes(t, s)
		perform(t, o, note{Text: "a"})
		_, err := o.Do(t.Context(), note{Text: "b", Fail: true})
		for _, part := range []string{`"Text":"b"`, "memory_test.go", "out of range", "; fix Apply"} {
			if !errors.Is(err, ErrUnknown) || !errors.Is(err, ErrStopped) || !strings.Contains(err.Error(), part) {
				t.Errorf("%v: lacks %s", err, part)
			}
		}
		if _, err = o.Do(t.Context(), note{}); !errors.Is(err, ErrStopped) || errors.Is(err, ErrUnknown) {
			t.Error(err)
		}
		o.Peek(func(n *notes) {
			if len(n.Texts) != 1 {
				t.Error(n.Texts)
			}
		})
		// Opening it again does not help, so no error may advise that.
		_, again := openMachine(t.Context(), s, "notes", func() *notes { return &notes{} })
		_, other := openMachine(t.Context(), s, "notes", func() *plainSum { return &plainSum{} })
		for want, err := range map[string]error{"fix Apply": again, "with the type that has written it": other} {
			if !errors.Is(err, ErrStopped) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "object again") {
				t.Errorf("%v, want %s", err, want)
			}
		}
		if n, err := s.Counter("n").Add(t.Context(), 1); n != 1 || err != nil {
			t.Error(n, err)
		}
	})
}

// Questions do not wait for a copy that has stopped, while its program continues with another one. The copy may have
// stopped without a majority.
func TestMachineOpenedAgain(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s := c.open()
		a, b := openNotes(t, s), openNotes(t, c.open())
		c.Change(func() { c.Outage = true })
		a.Fail(ErrSlow)
		time.Sleep(20 * time.Second)
		c.Change(func() { c.Outage = false })
		openNotes(t, s)
		time.Sleep(time.Minute)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if got, err := replicated.Ask(ctx, b.Object, ""); len(got) != 2 || err != nil {
			t.Errorf("%d answers, %v", len(got), err)
		}
	})
}

// After a state machine was deleted, its copies stop, also that of a program that was away. The operation of this
// program does not count.
func TestDeleteMachine(t *testing.T) {
	for _, size := range []int{1, 40 << 10} { // without and with a snapshot
		inCluster(t, 1, func(t *testing.T, c *cluster) {
			s := c.open()
			other, cable := c.openOverCable()
			a, b := openNotes(t, s), openNotes(t, other)
			for range 60 {
				perform(t, b, note{Text: strings.Repeat("x", size)})
			}
			cable.Pull()
			late := make(chan error)
			go func() {
				_, err := b.Do(t.Context(), note{Text: "late"})
				late <- err
			}()
			synctest.Wait()
			must(t, s.DeleteMachine(t.Context(), "notes"))
			if _, err := a.Do(t.Context(), note{}); !errors.Is(err, ErrStopped) {
				t.Errorf("a deleted state machine takes an operation: %v", err)
			}
			a = openNotes(t, s)
			if n, err := a.Do(t.Context(), note{Text: "new"}); n != 1 || err != nil {
				t.Errorf("the first new operation is number %d, %v", n, err)
			}
			cable.Plug()
			if err := <-late; !errors.Is(err, ErrStopped) {
				t.Errorf("an operation on the deleted state machine: %v", err)
			}
			for _, o := range []*object[*notes, note, int]{a, openNotes(t, other)} {
				if n := c.length(t, o); n != 1 {
					t.Errorf("%d texts, want the new one", n)
				}
			}
			if err := errors.Join(s.DeleteMachine(t.Context(), "notes"), s.DeleteMachine(t.Context(), "notes")); err != nil {
				t.Error(err)
			}
			synctest.Wait()
			if n := c.Len("notes"); n != 0 {
				t.Errorf("%d entries are left", n)
			}
		})
	}
}

// drift is a state machine whose copies can differ at the operation 13.
type drift struct {
	Sum   int
	wrong int
}

func (d *drift) Apply(_ Moment, n int) int {
	if n == 13 {
		n += d.wrong
	}
	d.Sum += n
	return d.Sum
}
func (d *drift) Snapshot(w io.Writer) error { _, err := fmt.Fprint(w, d.Sum); return err }
func (d *drift) Restore(r io.Reader) error  { _, err := fmt.Fscan(r, &d.Sum); return err }

// A copy with other results stops. It would differ again after the same operations, so it begins with the state of the
// others.
func TestMachineAgrees(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		open := func(s *space, wrong int) *object[*drift, int, int] {
			return mustOpen(t, s, "drift", drifting(wrong))
		}
		s := c.open()
		a, b := open(s, 1), open(c.open(), 0)
		for _, n := range []int{1, 13, 2} {
			perform(t, b, n)
		}
		synctest.Wait()
		for _, err := range []error{a.Read(t.Context(), func(*drift) {}), errorOf(a.Do(t.Context(), 1))} {
			if !errors.Is(err, ErrStopped) || !strings.Contains(err.Error(), "(13)") {
				t.Error(err)
			}
		}
		start := time.Now()
		a = open(s, 1)
		if time.Since(start) > time.Second {
			t.Errorf("the new copy takes %v", time.Since(start))
		}
		for i, o := range []*object[*drift, int, int]{a, b, a} {
			if n, err := o.Do(t.Context(), 1); n != 17+i || err != nil {
				t.Error(n, err)
			}
		}
	})
}

// ruled follows one of two versions of its rules.
type ruled struct {
	Sum     int
	version int
}

func (r *ruled) Version() int { return r.version }
func (r *ruled) Apply(at Moment, n int) int {
	r.Sum += n * (at.Version + 1)
	return r.Sum
}
func (r *ruled) Snapshot(w io.Writer) error { _, err := fmt.Fprint(w, r.Sum); return err }
func (r *ruled) Restore(in io.Reader) error { _, err := fmt.Fscan(in, &r.Sum); return err }

// New rules come into force when all programs know them. An older program cannot come back then.
func TestMachineVersion(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		do := func(o *object[*ruled, int, int], want int) {
			t.Helper()
			if n, err := o.Do(t.Context(), 1); n != want || err != nil {
				t.Errorf("VERSION: %d, %v, want %d", n, err, want)
			}
		}
		a, errA := c.openRuled(0)
		b, errB := c.openRuled(1)
		c.Check(errA, errB)
		do(a, 1)
		do(b, 2)
		a.space.Close()
		synctest.Wait()
		do(b, 4)
		if _, err := c.openRuled(0); !errors.Is(err, ErrStopped) || !strings.Contains(err.Error(), "update it") {
			t.Error(err)
		}
	})
}

type hidden1 struct{ Count, total int }
type holdsAny struct{ Any any }
type skipped struct {
	Cache map[string]int `json:"-"`
}
type omitted struct {
	Words map[string]int `json:",omitempty"`
}
type half struct{ N int }

type misversioned struct{ plainSum }
type tree struct {
	Left, Right *tree
	At          time.Time
	Raw         [2]map[string][]byte
}

func (*hidden1) Apply(Moment, int) int  { return 0 }
func (*holdsAny) Apply(Moment, int) int { return 0 }
func (*skipped) Apply(Moment, int) int  { return 0 }
func (*omitted) Apply(Moment, int) int  { return 0 }
func (*half) Apply(Moment, int) int     { return 0 }
func (*half) Restore(io.Reader) error   { return nil }
func (*misversioned) Version() uint64   { return 2 }
func (*tree) Apply(Moment, any) any     { return nil }

// stock is a state machine whose Restore may forget to empty the map. shelf is behind a pointer.
type stock struct {
	items map[string]int
	fixed map[string]int // part of the rules, not of the state
	shelf *shelf
	empty bool // Restore empties the map
}

type shelf struct{ items map[string]int }

func (s *stock) Apply(_ Moment, sold string) int {
	delete(s.items, sold)
	delete(s.shelf.items, sold)
	return len(s.items) + len(s.shelf.items)
}

func (s *stock) Snapshot(w io.Writer) error {
	return json.NewEncoder(w).Encode([]map[string]int{s.items, s.shelf.items})
}

func (s *stock) Restore(r io.Reader) error {
	if s.empty {
		clear(s.items)
	}
	return json.NewDecoder(r).Decode(&[]*map[string]int{&s.items, &s.shelf.items})
}

// newStock returns a function for OpenMachine. Its state has entries in one of the two maps.
func newStock(onShelf, empty bool) func() *stock {
	return func() *stock {
		s := &stock{items: map[string]int{}, fixed: map[string]int{"a": 1}, shelf: &shelf{map[string]int{}}, empty: empty}
		if onShelf {
			s.shelf.items["pear"] = 1
		} else {
			s.items["pear"] = 1
		}
		return s
	}
}

// A copy does not continue with entries that its snapshot does not have.
func TestRestoreKeeps(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		first := c.open()
		o := mustOpen(t, first, "stock", newStock(false, true))
		long := strings.Repeat("x", 60<<10)
		for _, sold := range append(slices.Repeat([]string{long}, 30), "pear") {
			perform(t, o, sold)
		}
		for range 30 {
			perform(t, o, long)
		}
		synctest.Wait()
		_, err := openMachine(t.Context(), c.open(), "stock", newStock(true, true))
		if !errors.Is(err, ErrStopped) || !strings.Contains(err.Error(), "let Restore replace the whole state") {
			t.Errorf("a copy that kept an entry: %v", err)
		}
	})
}

type returns[R any] struct{ N int }

func (*returns[R]) Apply(Moment, int) (r R) { return r }

// refusal returns the error of OpenMachine for a new state machine.
func refusal[M machine[Op, R], Op, R any](s *space, fresh func() M) error {
	_, err := openMachine(context.Background(), s, rand.Text(), fresh)
	return err
}

// A type that would lose something in a snapshot, or that has a method with a wrong signature, is refused at once.
func TestMachineTypes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type secret struct{ amount int }
		_ = secret{amount: 1}
		check := func(err error, want string) {
			t.Helper()
			if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
				t.Errorf("%v, want %q", err, want)
			}
		}
		s := newCluster(t, 1).open()
		check(refusal(s, func() *hidden1 { return &hidden1{total: 1} }), "field hidden1.total would get lost")
		check(refusal(s, func() *holdsAny { return &holdsAny{} }), "holdsAny.Any is an interface")
		check(refusal(s, func() *skipped { return &skipped{} }), "skipped.Cache would get lost")
		check(refusal(s, func() *omitted { return &omitted{} }), "remove omitempty")
		check(refusal(s, func() *half { return &half{} }), "write both")
		check(refusal(s, zero[misversioned]), "signature Version() int")
		check(refusal(s, newStock(false, false)), "empty the maps of the state first")
		check(refusal(s, newStock(false, true)), "")
		check(refusal(s, func() *tree { return &tree{Left: &tree{}} }), "")
		check(refusal(s, func() *returns[error] { return &returns[error]{} }), "error is an interface")
		check(refusal(s, func() *returns[secret] { return &returns[secret]{} }), "secret.amount")
		check(refusal(s, func() *returns[chan int] { return &returns[chan int]{} }), "cannot be encoded")
		check(refusal(s, func() *returns[*tree] { return &returns[*tree]{} }), "")
	})
}

// Malformed operations are errors, not panics.
func FuzzEnvelope(f *testing.F) {
	e := update.Envelope{Time: 5, Version: 2, Results: update.Results{Since: 1, Seen: 2, Sum: 3, Shape: 4}, Number: 9, Sender: []byte("me"), Operation: []byte("{}")}
	f.Add(e.Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		e, err := update.ParseEnvelope(b)
		if err != nil {
			return
		}
		if again, err := update.ParseEnvelope(e.Append(nil)); err != nil || fmt.Sprint(again) != fmt.Sprint(e) {
			t.Errorf("%v, %v, want %v", again, err, e)
		}
	})
}

// The name of the snapshot's object has a suffix, and must be valid too.
func TestLongestMachineName(t *testing.T) {
	name := strings.Repeat("x", update.MaxName-len(update.SnapshotSuffix))
	fits, exceeds := machines.CheckMachineName(name), machines.CheckMachineName(name+"x")
	if fits != nil || exceeds == nil {
		t.Errorf("the longest name gives %v, and a longer one %v", fits, exceeds)
	}
}
