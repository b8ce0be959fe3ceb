// SPDX-License-Identifier: Apache-2.0

package vsync_test

import (
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strconv"
	"testing"
	"time"

	"evensong/client"
	"evensong/internal/sim/rig"
	"evensong/internal/testing/scenario"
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

// A world is a scenario with members of the group "g". The test holds the mutex except while it waits.
type world struct {
	*scenario.Scenario
	t            *testing.T
	paddingBytes int
	primary      bool // sessions ask for the primary mark

	members []*member
	applied map[entry]bool // by any member
	traffic bool
}

type member struct {
	*vsync.Conn
	host                   string
	state                  ledger
	doomed                 bool // the test has ended its session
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

var hosts = []string{"a", "b", "c"}

func inWorld(t *testing.T, cfg scenario.Config, story func(w *world)) {
	t.Helper()
	scenario.Run(t, cfg, func(s *scenario.Scenario) {
		s.Start(hosts...)
		s.Locked(func() { story(&world{Scenario: s, t: s.T, applied: map[entry]bool{}}) })
	})
}

// locked is for programs, whose goroutines must not end the story as Locked does.
func (w *world) locked(f func()) {
	w.Lock()
	defer w.Unlock()
	f()
}

func (w *world) wait(f func()) {
	w.Unlock()
	defer w.Lock()
	f()
}

func (w *world) sleep(d time.Duration) { w.wait(func() { time.Sleep(d) }) }
func (w *world) heal()                 { w.wait(func() { w.Heal(); w.Settle() }) }

// split cuts each of some hosts off, and waits until the daemons have noticed it.
func (w *world) split(names ...string) {
	var alone []*rig.Host
	for _, name := range names {
		alone = append(alone, w.Host(name))
	}
	w.Partition(alone...)
	w.wait(w.Settle)
}

func (w *world) until(what string, done func() bool) {
	w.wait(func() {
		w.Require(w.Within(20*time.Second, func() (isDone bool) {
			w.Locked(func() { isDone = done() })
			return isDone
		}), "LIVE", "still waiting for %s", what)
	})
}

// atHost turns an action into a function of the workload, which the scenario calls without the mutex.
func (w *world) atHost(do func(host string)) func(*rig.Host) {
	return func(h *rig.Host) { w.locked(func() { do(h.Name) }) }
}

func (w *world) connect(daemon string, options ...client.Option) (conn *client.Conn) {
	w.wait(func() { conn = w.Dial(w.Host(daemon), options...) })
	return conn
}

func (w *world) dial(daemon, name string) *vsync.Conn {
	options := []client.Option{client.WithName(name)}
	if w.primary {
		options = append(options, client.WithPrimary())
	}
	conn, err := vsync.Wrap(w.connect(daemon, options...), vsync.WithAutoFlush())
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(conn.Abort)
	return conn
}

func (w *world) add(daemon string) *member {
	m := &member{Conn: w.dial(daemon, fmt.Sprint(daemon, len(w.members))), host: daemon}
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
			w.Lock()
			defer w.Unlock()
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
	seen := map[string]int{}
	for seed := range testseed.Of(t, testlong.Size[uint64](t, 2, 4), 500) {
		cfg := scenario.Config{Seed: seed, Delay: time.Duration(1+seed*7%20) * time.Millisecond, Seen: seen}
		inWorld(t, cfg, func(w *world) {
			w.joinAndCrash()
			w.runFaults()
			for _, m := range w.members {
				switch {
				case errors.Is(m.err, vsync.ErrStateLost) && !m.ready:
					w.Count("joiners without a donor")
				case m.warnings != nil, m.ended && !m.doomed:
					w.t.Errorf("LIVE: %s has error %v and warnings %v", m.PrivateGroup(), m.err, m.warnings)
				case !m.ended && len(m.view.Members) != len(w.running()):
					w.t.Errorf("LIVE: %s ends in %v", m.PrivateGroup(), m.view)
				case m.replaced > 0:
					w.Count("members with a replaced state")
				}
			}
		})
	}
	t.Log(seen)
}

func (w *world) crashOneOf(all []*member) {
	if len(all) > 0 {
		m := all[w.Rand.IntN(len(all))]
		m.doomed = true
		w.wait(m.Abort)
	}
}

// joinAndCrash demands that the first member loses no message while others join and crash.
func (w *world) joinAndCrash() {
	w.paddingBytes, w.traffic = w.Rand.IntN(300_000), true
	first := w.join(hosts[w.Rand.IntN(len(hosts))])
	w.until("the first state", func() bool { return first.ready })
	for range 5 {
		w.join(hosts[w.Rand.IntN(len(hosts))])
		w.sleep(w.UpTo(w.Delay << w.Rand.IntN(8)))
		if w.Rand.IntN(2) == 0 {
			w.crashOneOf(w.members[1:])
		}
	}
	w.settle()
	w.checkComplete(first)
}

func (w *world) runFaults() {
	w.traffic = true
	w.BeforeCrash = w.atHost(func(host string) {
		for _, m := range w.running() {
			m.doomed = m.doomed || m.host == host
		}
	})
	w.Faults = []scenario.Fault{
		{Name: "start a member", Weight: 10, Strike: func(h *rig.Host) {
			w.StartDaemon(h)
			w.locked(func() { w.join(h.Name) })
		}},
		{Name: "crash a member", Weight: 3, Strike: w.atHost(func(string) { w.crashOneOf(w.running()) })},
		{Name: "check the states", Weight: 2, Strike: w.atHost(func(string) { w.settle(); w.traffic = true })},
	}
	w.wait(func() { w.Storm(30, scenario.Partitions|scenario.Crashes|scenario.Own) })
	w.heal()
	w.sleep(time.Second)
	w.settle()
}
