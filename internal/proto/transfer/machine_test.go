// SPDX-License-Identifier: Apache-2.0

package transfer

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/testing/testmutant"
)

func TestMutantsMatch(t *testing.T) { testmutant.Match(t) }

func TestMutants(t *testing.T) { testmutant.Run(t, "TestFlowControl") }

// A link connects machines by one queue with a bandwidth and a delay. The tests of package vsync use whole daemons.
type link struct {
	machines       map[string]*Machine
	members        []string
	views          uint32
	hasRings       bool // each view begins in the ring of its number
	chunks         int
	perByte, delay time.Duration
	ofOld          func(extended) *extended // changes or drops the extensions of the member "old"

	now, busyUntil time.Duration
	queue          []packet
	longestWait    time.Duration
	longestQueue   int
	saves, gaps    int
	refusals       int
	failed         error
}

type packet struct {
	Send
	from string
	at   time.Duration
}

func newLink(chunks int) *link { return &link{machines: map[string]*Machine{}, chunks: chunks} }

func (l *link) input(name string, give func(*Machine, *Effects)) {
	m := l.machines[name]
	var fx Effects
	give(m, &fx)
	for task := m.NextTask(l.now); task != nil; task = m.NextTask(l.now) {
		var result Result
		switch task.Action {
		case Save:
			l.saves++
			result.Chunks = slices.Repeat([][]byte{make([]byte, ChunkBytes)}, l.chunks)
		case Warn:
			if errors.Is(task.Err, ErrUpdatesMissing) {
				l.gaps++
			}
			if errors.Is(task.Err, errors.ErrUnsupported) {
				l.refusals++
			}
		case Fail:
			l.failed = task.Err
		}
		m.HandleDone(l.now, result, &fx)
	}
	for _, s := range fx.Sends {
		if msg, _ := parse(s.Data); name == "old" && msg.has(flagExtension) {
			e, _ := parseExtension(msg.body)
			changed := l.ofOld(e)
			if changed == nil {
				continue
			}
			msg.body = changed.message().body
			s.Data = msg.encode()
		}
		l.busyUntil = max(l.busyUntil, l.now) + time.Duration(len(s.Data))*l.perByte
		l.queue = append(l.queue, packet{s, name, l.busyUntil + l.delay})
		l.longestWait = max(l.longestWait, l.busyUntil-l.now)
		l.longestQueue = max(l.longestQueue, len(l.queue))
	}
}

// view begins a view, and loses the messages in flight.
func (l *link) view(members ...string) {
	l.members, l.queue = members, nil
	l.views++
	id := evs.ViewID{l.views}
	if l.hasRings {
		id[1] = l.views
	}
	for _, name := range members {
		if l.machines[name] == nil {
			l.machines[name] = New(Config{Private: name, Timeout: time.Minute, BacklogBytes: 1 << 20})
		}
		l.input(name, func(m *Machine, fx *Effects) { m.HandleView(l.now, id, members, nil, fx) })
	}
}

func (l *link) update(at ...string) {
	for _, name := range at {
		l.input(name, func(m *Machine, fx *Effects) { m.HandleUpdate(l.now, "a", 0, nil, nil, fx) })
	}
}

func (l *link) deliver(packets int) {
	for ; packets > 0 && len(l.queue) > 0 && l.failed == nil; packets-- {
		p := l.queue[0]
		l.queue, l.now = l.queue[1:], max(l.now, p.at)
		for _, name := range l.members {
			if p.To == nil || slices.Contains(p.To, name) {
				l.input(name, func(m *Machine, fx *Effects) { m.HandleMessage(l.now, p.from, p.Data, fx) })
			}
			l.input(name, func(m *Machine, fx *Effects) { m.Advance(l.now, fx) })
		}
	}
}

// settle delivers all messages, and demands equal states and released buffers.
func (l *link) settle(t *testing.T) {
	t.Helper()
	l.deliver(100_000)
	for _, name := range l.members {
		m := l.machines[name]
		if l.failed != nil || m.phase != current || m.state.history != l.machines[l.members[0]].state.history {
			t.Fatalf("EQUAL: %s has phase %d and history %v; failure %v", name, m.phase, m.state.history, l.failed)
		}
		if m.in != nil || m.out != nil || m.backlog != nil {
			t.Fatalf("BOUNDED: %s keeps a snapshot or a backlog", name)
		}
	}
}

// meet begins a view, and settles it.
func (l *link) meet(t *testing.T, members ...string) {
	t.Helper()
	l.view(members...)
	l.settle(t)
}

func TestFlowControl(t *testing.T) {
	for _, tc := range []struct{ perByte, delay, wait, total time.Duration }{
		{8000, 20 * time.Millisecond, 800 * time.Millisecond, 160 * time.Second}, // 1 Mbit/s
		{800, 20 * time.Millisecond, 200 * time.Millisecond, 16 * time.Second},   // 10 Mbit/s
		{8, 50 * time.Millisecond, 10 * time.Millisecond, 3 * time.Second},       // 1 Gbit/s
	} {
		l := newLink(1000)
		l.perByte, l.delay = tc.perByte, tc.delay
		l.meet(t, "a", "b")
		t.Logf("%v a byte: 16 MB take %v, and a message waits up to %v", tc.perByte, l.now, l.longestWait)
		if l.longestWait > tc.wait || l.now > tc.total || l.longestQueue > 64 {
			t.Errorf("BOUNDED: %d messages in flight; want a wait of %v and a total of %v",
				l.longestQueue, tc.wait, tc.total)
		}
	}
}

// The members beyond maxReceivers wait for longer than the timeout.
func TestQueuedMembers(t *testing.T) {
	l := newLink(30)
	l.delay = 8 * time.Second
	var names []string
	for i := range maxReceivers + 5 {
		names = append(names, fmt.Sprint(i))
	}
	l.meet(t, names...)
	if l.saves != 2 {
		t.Errorf("%d snapshots, want 2", l.saves)
	}
}

func TestReceiverMissesAnUpdate(t *testing.T) {
	l := newLink(100)
	l.view("a", "b")
	l.deliver(20)
	l.update("a")
	l.meet(t, "a", "b")
}

// Updates and a view change at any step of a merge must not let the untouched side win.
func TestUntouchedStateStaysUntouched(t *testing.T) {
	for steps := range 40 {
		l := newLink(5)
		l.meet(t, "z")
		l.update("z")
		l.meet(t, "a", "b")
		l.view("a", "b", "z")
		l.deliver(steps)
		l.update("a", "b", "z")
		l.meet(t, "a", "b", "z")
		if got := l.machines["a"].state.history.applied; got != 2 {
			t.Fatalf("CHOICE: after %d steps the winner has %d updates, want 2", steps, got)
		}
	}
}

// Beside an older member, a holder warns and keeps applying updates, and a joiner fails at once.
func TestOlderMember(t *testing.T) {
	for name, ofOld := range map[string]func(extended) *extended{
		"0.6.0": func(extended) *extended { return nil },
		"0.7.0": func(e extended) *extended {
			e.facts.report.waitsEarly, e.report.waitsEarly = false, false
			return &e
		},
	} {
		l := newLink(1)
		l.ofOld = ofOld
		l.meet(t, "holder")
		l.update("holder")
		l.view("holder", "old")
		l.deliver(100)
		l.update("holder", "old")
		l.now += time.Minute
		l.input("holder", func(m *Machine, fx *Effects) { m.Advance(l.now, fx) })
		holder := l.machines["holder"]
		if l.refusals != 2 || l.saves != 0 || holder.phase == ended || !holder.TryAdmit(l.now, 0) {
			t.Errorf("SURVIVES: %s: %d warnings, %d snapshots, and the phase %d", name, l.refusals, l.saves, holder.phase)
		}
		l.failed = nil // the member "old" has also refused itself
		l.meet(t, "holder", "new")
		if got := l.machines["new"].state.history.applied; got != 2 {
			t.Errorf("SURVIVES: %s: the state has %d updates afterwards, want 2", name, got)
		}
		delete(l.machines, "old")
		l.view("holder", "joiner", "old")
		l.deliver(100)
		if !errors.Is(l.failed, errors.ErrUnsupported) || !strings.Contains(l.failed.Error(), "beside old,") {
			t.Errorf("REPORTED: %s: the joiner ends with %v", name, l.failed)
		}
	}
}

func TestViewsDoNotHideASilentMember(t *testing.T) {
	l := newLink(1)
	for range 8 {
		l.view("a", "b")
		l.deliver(1)
		l.now += 10 * time.Second
	}
	if !errors.Is(l.failed, ErrTimeout) {
		t.Fatalf("REPORTED: got %v", l.failed)
	}
}

func TestWireVector(t *testing.T) {
	l := newLink(1)
	l.meet(t, "a")
	l.update("a")
	l.view("a")
	const want = "45535401" + "01" + "03" + "000000020000000000000000" + // magic, status, touched holder, view
		"0000000000000001" + "7209120b0f0a8e82" + "0000000000000000" + "00000000" // applied, digest, stream, index
	if got := hex.EncodeToString(l.queue[1].Data); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// FuzzMessage parses a message, and injects it at some step of a transfer.
func FuzzMessage(f *testing.F) {
	seed := newLink(3)
	seed.view("a", "b")
	for step := uint8(0); len(seed.queue) > 0; step++ {
		data := seed.queue[0].Data
		f.Add(data[:min(len(data), 4*headerBytes)], step, seed.queue[0].from)
		seed.deliver(1)
	}
	f.Fuzz(func(t *testing.T, data []byte, steps uint8, from string) {
		msg, ok := parse(data)
		if ok && !bytes.Equal(msg.encode(), data) {
			t.Fatalf("%x encodes as %x", data, msg.encode())
		}
		l := newLink(3)
		l.view("a", "b")
		l.deliver(int(steps % 20))
		l.queue = slices.Insert(l.queue, 0, packet{Send: Send{Data: data}, from: from})
		if !ok {
			l.settle(t)
		}
		l.deliver(int(steps / 20))
		l.view("a", "b")
		l.deliver(100)
	})
}
