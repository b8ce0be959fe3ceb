// SPDX-License-Identifier: Apache-2.0

package vsync_test

import (
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
	"evensong/evensongtest"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testmutant"
	"evensong/internal/testing/testseed"
	"evensong/vsync"
)

func TestMutantsMatch(t *testing.T) { testmutant.Match(t) }

func TestMutants(t *testing.T) { testmutant.Run(t, "TestReplicaFaults") }

// A ledger is a state that lists its own history, so that the checkers need nothing of the protocol.
type ledger struct {
	Origin  string // the member whose initial state this was
	Entries []entry
	Views   uint32 // a checksum of the calls of ApplyView
	Padding []byte
}

type entry struct {
	View   client.ViewID
	Sender string
	Number int
}

// A world is a cluster with members of the group "g". The test holds mu except while it waits.
type world struct {
	*evensongtest.Cluster
	t            *testing.T
	paddingBytes int
	primary      bool // sessions ask for the primary mark

	mu      sync.Mutex
	members []*member
	applied map[entry]bool // by any member
	traffic bool
}

type member struct {
	*vsync.Conn
	state                  ledger
	view                   *vsync.View
	ready, told, ended     bool
	saves, replaced, count int
	err, warnings, gap     error
}

// warn keeps the warning apart that a loser gets when the winner has crashed.
func (m *member) warn(err error) {
	if errors.Is(err, vsync.ErrUpdatesMissing) && !errors.Is(err, vsync.ErrStalled) {
		m.gap = err
		return
	}
	m.warnings = errors.Join(m.warnings, err)
}

func inWorld(t *testing.T, cfg evensongtest.Config, story func(w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := &world{Cluster: cfg.Start(t, "a", "b", "c"), t: t, applied: map[entry]bool{}}
		w.mu.Lock()
		defer w.mu.Unlock()
		story(w)
	})
}

func (w *world) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *world) wait(f func()) {
	w.mu.Unlock()
	defer w.mu.Lock()
	f()
}

func (w *world) sleep(d time.Duration) { w.wait(func() { time.Sleep(d) }) }
func (w *world) split(parts ...string) { w.wait(func() { w.Partition(parts...) }) }

func (w *world) until(what string, done func() bool) {
	w.t.Helper()
	for start := time.Now(); !done(); w.sleep(5 * time.Millisecond) {
		if time.Since(start) > 20*time.Second {
			w.t.Fatalf("LIVE: still waiting for %s", what)
		}
	}
}

func (w *world) dial(daemon, name string) (conn *vsync.Conn) {
	var err error
	options := []client.Option{client.WithName(name)}
	if w.primary {
		options = append(options, client.WithPrimary())
	}
	w.wait(func() { conn, err = vsync.Wrap(w.Dial(daemon, options...), vsync.WithAutoFlush()) })
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(conn.Abort)
	return conn
}

func (w *world) add(daemon string) *member {
	m := &member{Conn: w.dial(daemon, fmt.Sprint(daemon, len(w.members)))}
	m.state = ledger{Origin: m.PrivateGroup(), Padding: make([]byte, w.paddingBytes)}
	w.members = append(w.members, m)
	return m
}

func (w *world) join(daemon string, edits ...func(*vsync.Replica)) *member {
	return w.run(w.add(daemon), edits...)
}

func (w *world) run(m *member, edits ...func(*vsync.Replica)) *member {
	r := w.replica(m)
	for _, edit := range edits {
		edit(&r)
	}
	go func() {
		err := r.Run(w.t.Context(), m.Conn, "g")
		w.locked(func() { m.ended, m.err = true, err })
	}()
	go func() {
		for ended := false; !ended; {
			w.locked(func() {
				if w.traffic && m.view != nil {
					w.send(m)
				}
				ended = m.ended
			})
			select {
			case <-time.After(40 * time.Millisecond):
			case <-w.t.Context().Done():
				return
			}
		}
	}()
	return m
}

// send ignores errors, because Run reports the end of the session.
func (w *world) send(m *member) {
	m.count++
	service := []client.Service{client.Agreed, client.Safe}[m.count%2]
	data := []byte(strconv.Itoa(m.count))
	w.wait(func() { _ = m.Multicast(w.t.Context(), "g", service, 0, data) })
}

func (w *world) replica(m *member) vsync.Replica {
	return vsync.Replica{
		Logger: slog.New(slog.DiscardHandler),
		Apply: func(msg *vsync.Message) {
			n, _ := strconv.Atoi(string(msg.Data))
			clear(msg.Data) // the message belongs to the program
			e := entry{msg.View, msg.Sender, n}
			w.locked(func() { m.state.Entries, w.applied[e] = append(m.state.Entries, e), true })
		},
		Save: func(to io.Writer) error {
			w.locked(func() { m.saves++ })
			return gob.NewEncoder(to).Encode(m.state)
		},
		Load: func(from io.Reader) error {
			w.mu.Lock()
			defer w.mu.Unlock()
			if m.ready != m.told {
				w.t.Errorf("TOLD: %s loads with ready %v and told %v", m.PrivateGroup(), m.ready, m.told)
			}
			m.state, m.told = ledger{}, false
			return gob.NewDecoder(from).Decode(&m.state)
		},
		Ready:         func() { w.locked(func() { m.ready = true }) },
		BeforeReplace: func(vsync.Candidate) { w.locked(func() { m.told, m.replaced = true, m.replaced+1 }) },
		Summary:       func() []byte { return []byte(m.state.Origin) },
		Warn:          func(err error) { w.locked(func() { m.warn(err) }) },
		Event: func(ev vsync.Event) {
			if v, ok := ev.(*vsync.View); ok {
				w.locked(func() { m.view = v })
			}
		},
	}
}

func (w *world) running() []*member {
	return slices.DeleteFunc(slices.Clone(w.members), func(m *member) bool { return m.ended })
}

// settle stops the traffic, waits for the transfers, and checks all states.
func (w *world) settle() {
	w.t.Helper()
	w.traffic = false
	w.sleep(10 * time.Second)
	states := map[client.ViewID]ledger{}
	for _, m := range w.running() {
		if !m.ready {
			w.t.Fatalf("LIVE: %s has no state in %v", m.PrivateGroup(), m.view)
		}
		w.checkHistory(m.PrivateGroup(), m.state, m.view.ID)
		other, ok := states[m.view.ID]
		if ok && (other.Origin != m.state.Origin || !slices.Equal(other.Entries, m.state.Entries)) {
			w.t.Fatalf("EQUAL: %s differs in %v", m.PrivateGroup(), m.view)
		}
		states[m.view.ID] = m.state
	}
}

// checkHistory demands each message at most once, all messages of the current view, and of each earlier view a prefix
// of each sender's messages.
func (w *world) checkHistory(name string, state ledger, view client.ViewID) {
	w.t.Helper()
	has := map[entry]bool{}
	for _, e := range state.Entries {
		before := entry{e.View, e.Sender, e.Number - 1}
		if has[e] || (w.applied[before] && !has[before]) {
			w.t.Fatalf("ONCE: %s has %v twice or after a gap", name, e)
		}
		has[e] = true
	}
	for e := range w.applied {
		if e.View == view && !has[e] {
			w.t.Fatalf("ONCE: %s lacks %v", name, e)
		}
	}
}

// checkComplete demands that no message at all is lost, which holds without partitions.
func (w *world) checkComplete(m *member) {
	w.t.Helper()
	if m.ended || m.replaced > 0 || len(m.state.Entries) != len(w.applied) {
		w.t.Fatalf("ONCE: %s has %d of %d messages after %d replacements; error %v",
			m.PrivateGroup(), len(m.state.Entries), len(w.applied), m.replaced, m.err)
	}
}

// Members join and crash under traffic, first in a healthy network, and then with partitions and crashes of daemons.
func TestReplicaFaults(t *testing.T) {
	var members, saves, replaced, lost int
	for seed := range testseed.Of(t, testlong.Size[uint64](t, 2, 4), 500) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		cfg := evensongtest.Config{Seed: seed, Delay: time.Duration(1+rnd.IntN(20)) * time.Millisecond}
		inWorld(t, cfg, func(w *world) {
			crashed := w.injectFaults(rnd, cfg.Delay)
			for _, m := range w.members {
				members++
				saves += m.saves
				replaced += m.replaced
				switch {
				case errors.Is(m.err, vsync.ErrStateLost) && !m.ready:
					lost++
				case m.warnings != nil, m.ended && !crashed[m]:
					w.t.Errorf("LIVE: %s has error %v and warnings %v", m.PrivateGroup(), m.err, m.warnings)
				case !m.ended && len(m.view.Members) != len(w.running()):
					w.t.Errorf("LIVE: %s ends in %v", m.PrivateGroup(), m.view)
				}
			}
		})
	}
	t.Logf("%d members, %d snapshots, %d replacements, %d joiners with ErrStateLost", members, saves, replaced, lost)
}

func (w *world) injectFaults(rnd *rand.Rand, delay time.Duration) (crashed map[*member]bool) {
	crashed = map[*member]bool{}
	daemon := func() string { return []string{"a", "b", "c"}[rnd.IntN(3)] }
	pause := func() { w.sleep(time.Duration(rnd.Int64N(int64(delay) << rnd.IntN(8)))) }
	crashOneOf := func(all []*member) {
		if len(all) > 0 {
			m := all[rnd.IntN(len(all))]
			crashed[m] = true
			w.wait(m.Abort)
		}
	}
	w.paddingBytes, w.traffic = rnd.IntN(300_000), true
	first := w.join(daemon())
	w.until("the first state", func() bool { return first.ready })
	for range 5 {
		w.join(daemon())
		pause()
		if rnd.IntN(2) == 0 {
			crashOneOf(w.members[1:])
		}
	}
	w.settle()
	w.checkComplete(first)
	for range 20 {
		w.traffic = true
		switch d := daemon(); rnd.IntN(12) {
		case 0, 1, 2:
			w.join(d)
		case 3, 4:
			crashOneOf(w.running())
		case 5, 6:
			w.split(d)
		case 7:
			w.split("a", "b", "c")
		case 8, 9:
			w.wait(w.Heal)
		case 10:
			for _, m := range w.running() {
				crashed[m] = crashed[m] || strings.HasSuffix(m.PrivateGroup(), "#"+d)
			}
			w.wait(func() { w.Crash(d) })
			w.wait(func() { w.Restart(d) })
		default:
			w.settle()
		}
		pause()
	}
	w.wait(w.Heal)
	w.sleep(time.Second)
	w.settle()
	return crashed
}
