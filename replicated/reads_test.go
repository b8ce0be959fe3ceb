// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/frame"
	"evensong/internal/proto/slots"
	"evensong/internal/shared/shm"
)

// A readStage plays a daemon with a page. The copy has position 100, and the term has started at 50. Updates up to 200
// are under way.
type readStage struct {
	*tap
	object *object
	page   *shm.Writer
	values shm.Values
	fx     slots.Effects
}

func newReadStage(t *testing.T) (*readStage, *Map[string]) {
	t.Helper()
	p, m := newTap(t)
	synctest.Wait()
	r := &readStage{tap: p, object: m.object, page: shm.NewWriter(make([]byte, shm.Size))}
	r.values = shm.Values{Epoch: uint64(p.s.epoch), Position: 200}
	r.fx.Floor = 50
	r.do("session")
	r.locked(func() { p.s.request = math.MaxUint32 - 1 }) // the numbers soon wrap around
	p.count()
	return r, m
}

func (r *readStage) locked(change func()) {
	r.s.mu.Lock()
	defer r.s.mu.Unlock()
	change()
}

func (r *readStage) reach(position uint64) {
	r.locked(func() { r.s.position = position })
	r.s.noteShown()
}

func (r *readStage) ready(request uint32, position uint64, isEarly bool) {
	i := frame.NativeReadyInfo{Request: request, Position: position, Early: isEarly}
	(&handler{s: r.s}).Frame(frame.NativeReady, frame.AppendNativeReady(nil, i)[frame.NativeHeaderSize:])
}

// do carries out a step of TestReadGoals.
func (r *readStage) do(step string) {
	s, secret := r.s, slots.Secret{1, 1}
	var last uint32
	r.locked(func() { last = s.request })
	switch step {
	case "write":
		o := secret.Object(s.name, "m")
		r.fx.Marks = []slots.Mark{{Slot: o.Read("k")[1], Position: 150}}
	case "calm":
		r.values.Position = 100
	case "gather":
		s.gather.expect(1)
	case "send":
		s.gather.resume()
	case "change":
		r.reach(150)
	case "early":
		r.ready(last, 50, true)
	case "early-first":
		r.ready(math.MaxUint32, 50, true)
	case "early-new-term":
		r.ready(last, 150, true)
	case "final":
		r.ready(last, 200, false)
	case "lease":
		s.leased = true
		s.nearby.Load().ahead.Store(int64(-clock()))
		r.values.Until = time.Hour
	case "lease-ends":
		r.values.Until = 0
	case "no-position":
		r.values.Position, r.fx.Floor = math.MaxUint64, 0
	case "no-page":
		r.values, r.fx.Floor = shm.Values{}, 0
	case "other-page":
		r.values.Epoch++
	case "session":
		r.locked(func() { s.usePage(r.page.Reader(), nil) })
		s.handleSecret(secret)
		r.reach(100)
	case "secret":
		s.handleSecret(slots.Secret{2, 1})
	case "no-secret":
		s.handleSecret(slots.Secret{})
	case "epoch":
		r.locked(func() { s.epoch++ })
		r.reach(100)
	case "copy-begins":
		r.locked(func() { s.enter(r.object, building) })
	case "copy-ends":
		r.locked(func() { s.enter(r.object, following) })
	default:
		panic(step)
	}
	r.page.Show(r.values, r.fx)
}

// In each script, one read ends at each step with an exclamation mark, and none at the other steps.
func TestReadGoals(t *testing.T) {
	for _, script := range []string{
		"read early!",
		"read final!",
		"write read early change!",
		"write read change early!",
		"write read early final!", // another key has the same slot
		"read write early!",
		"read early! write read early change!",
		"read read early-first! early!",
		"gather read write read send early! change!",
		"read early-new-term change!",
		"no-position read early change final!",
		"no-page read early final!",
		"other-page read early final!",
		"no-secret read early change final!",
		"read secret early early final!",
		"read epoch early final!",
		"read session early final!",
		"calm no-secret read session no-secret early final!",
		"read copy-begins early copy-ends final!",
		"lease read!",
		"lease write read change!",
		"lease write read final!",
		"lease lease-ends write read change early!",
	} {
		for _, kind := range []string{"get", "transaction that reads"} {
			synctest.Test(t, func(t *testing.T) { playReads(t, kind, script) })
		}
	}
}

func playReads(t *testing.T, kind, script string) {
	t.Helper()
	r, m := newReadStage(t)
	var ended atomic.Int32
	for i, word := range strings.Fields(script) {
		step, ends := strings.CutSuffix(word, "!")
		if step == "read" {
			go func() {
				err := callsOf(m)[kind](t.Context())
				if err == nil {
					ended.Add(1)
				}
			}()
		} else {
			r.do(step)
		}
		synctest.Wait()
		switch n := ended.Swap(0); {
		case n == 0 && ends:
			t.Fatalf("DELAY: %s: %q: no read ends at step %d", kind, script, i+1)
		case n > 1, n == 1 && !ends:
			t.Fatalf("STALE: %s: %q: %d reads end at step %d", kind, script, n, i+1)
		}
	}
}

// After a burst, readers share a READ that leaves with the answer to the last one, or else after the gap.
func TestReadPace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, m := newReadStage(t)
		read := func(callers, want int) {
			t.Helper()
			for range callers {
				go func() { _, _ = m.Get(t.Context(), "k") }() // only its READ counts
				synctest.Wait()
			}
			if got := r.count(); got != want {
				t.Fatalf("%d READs, want %d", got, want)
			}
		}
		for range 2 * readBurst { // a lone caller never waits
			read(1, 1)
			r.do("early")
		}
		read(5, 1)
		r.do("early")
		read(3, 1)
		time.Sleep(readGap - time.Microsecond)
		read(0, 0)
		time.Sleep(time.Microsecond)
		synctest.Wait()
		read(0, 1)
		time.Sleep(4 * readGap)
		read(6, 4)
	})
}

// A few readers get a READ each. Further ones share the next READ, and keep their own contexts.
func TestReadRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, m := newReadStage(t)
		brief, cancel := context.WithCancel(t.Context())
		const readers = 1000
		var ended atomic.Int32
		for i := range readers {
			go func() {
				_, err := m.Get([]context.Context{t.Context(), brief}[i%2], "k")
				if err == nil {
					ended.Add(1)
				}
			}()
			synctest.Wait()
		}
		cancel()
		for _, want := range [][2]int{{fewAskers, 0}, {1, fewAskers / 2}, {0, readers / 2}} {
			if got := [2]int{r.count(), int(ended.Load())}; got != want {
				t.Errorf("STALE: READs and results: got %v, want %v", got, want)
			}
			r.do("early")
		}
	})
}
