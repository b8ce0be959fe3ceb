// SPDX-License-Identifier: Apache-2.0

package c_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"evensong/client"
	"evensong/internal/proto/evs"
	"evensong/internal/sim/check"
	"evensong/internal/testing/interop"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testtext"
	"evensong/vsync"
)

// linked makes a program with the library. Sanitizers end it at the first undefined behavior.
func linked(t *testing.T, dir, file string, args ...string) string {
	t.Helper()
	const kinds = "address,undefined"
	own := objects(t, dir, file, sanitizers(kinds)...)
	return compile(t, dir, nil, slices.Concat(own, sanitized(t, dir, kinds), args)...)
}

// linkedPlainly makes a program with the library as make builds it.
func linkedPlainly(t *testing.T, dir, file string, args ...string) string {
	t.Helper()
	archive := []string{filepath.Join(dir, "build", "libevensong.a")}
	return compile(t, dir, nil, slices.Concat(objects(t, dir, file), args, archive)...)
}

// TestFlushMachine runs the scripts of our Go package with the C library's state machine: both must do the same.
func TestFlushMachine(t *testing.T) {
	testlong.Test(t, "the sanitizers of the C compiler")
	t.Parallel()
	scripts, err := filepath.Abs("../../internal/proto/flush/testdata")
	if err != nil {
		t.Fatal(err)
	}
	dir := build(t)
	program := linked(t, dir, "test/flush_machine.c")
	t.Log(command(t, dir, nil, program, scripts))
	command(t, dir, nil, linkedPlainly(t, dir, "test/flush_machine.c"), scripts)
}

// TestFlushCalls calls the functions with one daemon.
func TestFlushCalls(t *testing.T) {
	testlong.Test(t, "the sanitizers of the C compiler")
	t.Parallel()
	dir := build(t)
	unix, tcp := start(t)
	var wrap []string
	if runtime.GOOS == "linux" { // the program makes allocations fail
		wrap = []string{"-Wl,--wrap=malloc,--wrap=calloc,--wrap=realloc"}
	}
	const source = "test/flush_calls.c"
	for _, program := range []string{linkedPlainly(t, dir, source, wrap...), linked(t, dir, source, wrap...)} {
		command(t, dir, nil, program, unix)
		command(t, dir, nil, program, tcp)
	}
	threaded := compile(t, dir, []string{source}, append(sanitized(t, dir, "thread"), wrap...)...)
	command(t, dir, nil, threaded, tcp)
}

// The scripts notice errors in the state machine.
func TestFlushMutants(t *testing.T) {
	testlong.Test(t, "many runs of the C compiler")
	t.Parallel()
	scripts, err := filepath.Abs("../../internal/proto/flush/testdata")
	if err != nil {
		t.Fatal(err)
	}
	dir := build(t)
	machine := objects(t, dir, "test/flush_machine.c")
	for _, m := range []struct{ file, old, new string }{
		{"flush_change.c", "view->unflushed == 0", "view->unflushed <= 1"},
		{"flush_change.c", "ev_queue_move(&flush->ready, &waiting)", "ev_queue_clear(&waiting)"},
		{"flush_change.c", "member->gone > view->number", "false"},
		{"flush_change.c", "&& !member->flushed &&", "&&"},
		{"flush_machine.c", "return is_current(group->installed, message->sender)", "return true"},
		{"flush_machine.c", "message->endian_mismatch ? type >> 8 | type << 8 : type", "type"},
		{"flush_request.c", "g->state == EV_AGREE || ", ""},
		{"flush_request.c", "g->state != EV_STEADY && ", ""},
	} {
		source := testtext.ReadFile(t, filepath.Join(dir, "src", m.file))
		if strings.Count(string(source), m.old) != 1 {
			t.Fatalf("%s must have %q once", m.file, m.old)
		}
		mutant := filepath.Join(t.TempDir(), m.file)
		testtext.WriteFile(t, mutant, strings.Replace(string(source), m.old, m.new, 1))
		// It takes the place of the library's own file.
		program := compile(t, dir, nil, append(slices.Clone(machine), mutant, filepath.Join(dir, "build", "libevensong.a"),
			"-I"+filepath.Join(dir, "src"), "-I"+filepath.Join(dir, "include", "evensong"))...)
		out, err := interop.Command(t, program, scripts).CombinedOutput()
		if err == nil {
			t.Errorf("no script notices %q instead of %q in %s: %s", m.new, m.old, m.file, out)
		}
	}
}

// mixed makes C and Go programs act at random in the same groups, and returns their records. The programs take the
// daemons in turn.
func mixed(t *testing.T, program string, daemons []string, seed uint64, steps int) *check.History {
	var members sync.WaitGroup
	var lock sync.Mutex
	var history check.History
	add := func(records []evs.Trace) {
		lock.Lock()
		defer lock.Unlock()
		history.Records = append(history.Records, records...)
	}
	for i := range 3 {
		number := 100*seed + uint64(i) + 1
		members.Go(func() {
			out := command(t, ".", nil, program, daemons[i%2], fmt.Sprintf("c%d-", i), fmt.Sprint(number), fmt.Sprint(steps))
			add(readMember(t, out))
		})
		members.Go(func() { add(runMember(t, daemons[(i+1)%2], fmt.Sprintf("go%d", i), number+50, steps)) })
	}
	members.Wait()
	return &history
}

// TestMixedGroups judges the groups of C and Go programs at one daemon.
func TestMixedGroups(t *testing.T) {
	testlong.Test(t, "the sanitizers of the C compiler")
	t.Parallel()
	const steps, seeds = 10000, 5
	program := linked(t, build(t), "test/flush_member.c")
	for seed := range uint64(seeds) {
		_, tcp := start(t)
		judge(t, mixed(t, program, []string{tcp, tcp}, seed, steps))
	}
	_, tcp := start(t)
	judge(t, mixed(t, linkedPlainly(t, build(t), "test/flush_member.c"), []string{tcp, tcp}, 0, 1500))
}

func judge(t *testing.T, history *check.History) {
	t.Helper()
	report := check.Check(history)
	for _, v := range report.Violations {
		if strings.HasPrefix(v.Rule, "VS-") {
			t.Errorf("%v", v)
			for _, r := range v.Window {
				t.Logf("%+v", r)
			}
		}
	}
	for _, r := range report.Rules {
		if strings.HasPrefix(r.Rule, "VS-") && r.Antecedents == 0 {
			t.Errorf("nothing tested %s", r.Rule)
		}
	}
	t.Logf("%d records", len(history.Records))
}

// came returns the members of the previous view of a group that are in the next one. A session's first view has only
// itself.
func came(previous map[string][]string, group, own string, members []string) []string {
	if previous[group] == nil {
		return []string{own}
	}
	return slices.DeleteFunc(slices.Clone(previous[group]), func(m string) bool { return !slices.Contains(members, m) })
}

// readMember makes a history of what test/flush_member.c prints.
func readMember(t *testing.T, out string) (records []evs.Trace) {
	var session evs.SessionID
	var views map[string][]string // members of the last view, by group
	var ids map[string]evs.ViewID
	causes := map[string]evs.Cause{"join": evs.CausedByJoin, "leave": evs.CausedByLeave, "disconnect": evs.CausedByDisconnect, "network": evs.CausedByNetwork}
	kinds := map[string]evs.TraceKind{"view": evs.TraceVSView, "request": evs.TraceVSFlushRequest, "signal": evs.TraceVSSignal, "self": evs.TraceVSSelfLeave,
		"message": evs.TraceVSMessage, "cast": evs.TraceVSMulticast, "flush": evs.TraceVSFlushOK}
	number := func(text string) uint64 {
		n, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			t.Errorf("%v in %q", err, text)
		}
		return n
	}
	for line := range strings.Lines(out) {
		parts := strings.Split(strings.TrimSpace(line), ":")
		words := strings.Fields(parts[0])
		if words[0] == "session" {
			if session.Name != "" {
				records = append(records, evs.Trace{Kind: evs.TraceDisconnect, Session: session})
			}
			session, views, ids = evs.SessionID{Name: words[1]}, map[string][]string{}, map[string]evs.ViewID{}
			continue
		}
		r := evs.Trace{Kind: kinds[words[0]], Session: session, Group: words[1]}
		switch r.Kind {
		case evs.TraceVSView:
			id := evs.ViewID{uint32(number(words[2])), uint32(number(words[3])), uint32(number(words[4]))}
			members, with := strings.Fields(parts[1]), strings.Fields(parts[2])
			if words[5] != "network" {
				with = came(views, r.Group, session.Name, members)
			}
			r.View = &evs.TraceViewInfo{ID: id, Cause: causes[words[5]], Members: members, Sets: [][]string{with}}
			views[r.Group], ids[r.Group] = members, id
		case evs.TraceVSMessage:
			r.Sender, r.Digest = words[2], number(words[3])
		case evs.TraceVSMulticast:
			r.View = &evs.TraceViewInfo{ID: ids[r.Group]}
			r.Digest, r.SelfDiscard, r.Groups = number(words[2]), words[3] == "1", strings.Fields(parts[1])
		case evs.TraceVSSelfLeave:
			delete(views, r.Group)
		case 0:
			t.Errorf("unexpected line %q", line)
		}
		records = append(records, r)
	}
	return records
}

// A member is a Go program's session that does random things, as test/flush_member.c does.
type member struct {
	t       *testing.T
	conn    *vsync.Conn
	rnd     *rand.Rand
	session evs.SessionID
	records []evs.Trace
	digest  uint64
	groups  map[string]*memberGroup
}

type memberGroup struct {
	joining, asked, flushed, leaving bool
	view                             *vsync.View
}

func runMember(t *testing.T, addr, name string, seed uint64, steps int) []evs.Trace {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	conn, err := vsync.Dial(ctx, addr, vsync.WithClient(client.WithName(name)))
	if err != nil {
		t.Error(err)
		return nil
	}
	defer conn.Close()
	m := &member{t: t, conn: conn, rnd: rand.New(rand.NewPCG(seed, 0)), session: evs.SessionID{Name: conn.PrivateGroup()},
		digest: seed << 32, groups: map[string]*memberGroup{"g0": {}, "g1": {}}}
	names := []string{"g0", "g1"}
	for range steps {
		name := names[m.rnd.IntN(len(names))]
		m.must(m.act(ctx, name, m.groups[name]))
		if m.expects() && m.rnd.IntN(5) == 0 {
			m.receive(conn.Next(ctx))
		}
		for m.rnd.IntN(5) < 3 {
			ev, err := conn.TryNext()
			if errors.Is(err, vsync.ErrWouldBlock) {
				break
			}
			m.receive(ev, err)
		}
	}
	for _, name := range names {
		for g := m.groups[name]; (g.joining || g.view != nil) && !t.Failed(); {
			if g.view != nil && !g.leaving {
				m.must(m.leave(ctx, name, g))
			}
			m.receive(conn.Next(ctx))
			for _, other := range names {
				m.must(m.flush(ctx, other, m.groups[other]))
			}
		}
	}
	return m.records
}

func (m *member) must(err error) {
	if err != nil {
		m.t.Errorf("%s: %v", m.session.Name, err)
	}
}

func (m *member) record(r evs.Trace) {
	r.Session = m.session
	m.records = append(m.records, r)
}

// expects reports whether an event must come though this member does nothing more.
func (m *member) expects() bool {
	expects := false
	for _, g := range m.groups {
		if g.asked {
			return false
		}
		expects = expects || g.joining || g.flushed || g.leaving
	}
	return expects
}

func (m *member) act(ctx context.Context, name string, g *memberGroup) error {
	switch n := m.rnd.IntN(100); {
	case g.leaving:
	case g.view == nil:
		if !g.joining && n < 30 {
			g.joining = true
			return m.conn.Join(ctx, name)
		}
	case g.asked && n < 40:
		return m.flush(ctx, name, g)
	case n == 40:
		return m.leave(ctx, name, g)
	case n < 60 && !g.flushed:
		return m.cast(ctx, name, g)
	}
	return nil
}

func (m *member) flush(ctx context.Context, name string, g *memberGroup) error {
	if !g.asked {
		return nil
	}
	g.asked, g.flushed = false, true
	m.record(evs.Trace{Kind: evs.TraceVSFlushOK, Group: name})
	return m.conn.Flush(ctx, name)
}

func (m *member) leave(ctx context.Context, name string, g *memberGroup) error {
	g.leaving, g.asked = true, false
	return m.conn.Leave(ctx, name)
}

func (m *member) cast(ctx context.Context, name string, g *memberGroup) error {
	levels := []client.Service{client.Unreliable, client.Reliable, client.FIFO, client.FIFO, client.Causal, client.Agreed, client.Safe}
	level := levels[m.rnd.IntN(len(levels))]
	m.digest++
	data := binary.NativeEndian.AppendUint64(nil, m.digest)
	for i := range m.rnd.IntN(3000) {
		data = append(data, byte(m.digest)+byte(i+8))
	}
	r := evs.Trace{Kind: evs.TraceVSMulticast, Group: name, Digest: m.digest, View: &evs.TraceViewInfo{ID: evs.ViewID(g.view.ID)}}
	if m.rnd.IntN(4) == 0 {
		r.Groups = []string{g.view.Members[m.rnd.IntN(len(g.view.Members))]}
	}
	m.record(r)
	if r.Groups != nil {
		return m.conn.Subgroupcast(ctx, name, r.Groups, level, 7, data)
	}
	return m.conn.Multicast(ctx, name, level, 7, data)
}

func (m *member) receive(ev vsync.Event, err error) {
	if err != nil {
		m.must(err)
		return
	}
	g := m.groups[ev.GroupName()]
	r := evs.Trace{Group: ev.GroupName()}
	switch ev := ev.(type) {
	case *vsync.View:
		r.Kind = evs.TraceVSView
		r.View = &evs.TraceViewInfo{ID: evs.ViewID(ev.ID), Cause: evs.Cause(ev.Cause), Members: ev.Members, Sets: [][]string{ev.Came}}
		g.view, g.joining, g.asked, g.flushed = ev, false, false, false
	case *vsync.FlushRequest:
		r.Kind, g.asked = evs.TraceVSFlushRequest, !g.leaving
	case *vsync.Transition:
		r.Kind = evs.TraceVSSignal
	case *vsync.SelfLeave:
		r.Kind, *g = evs.TraceVSSelfLeave, memberGroup{}
	case *vsync.Message:
		r.Kind, r.Sender, r.Digest = evs.TraceVSMessage, ev.Sender, binary.NativeEndian.Uint64(ev.Data)
		for i, b := range ev.Data[8:] {
			if b != byte(r.Digest)+byte(i+8) {
				m.t.Errorf("%s got damaged data from %s", m.session.Name, ev.Sender)
				break
			}
		}
	default:
		m.t.Errorf("unexpected %v", ev)
	}
	m.record(r)
}
