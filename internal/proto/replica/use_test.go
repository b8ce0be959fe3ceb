// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/choice"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testlong"
)

// This model tries each order in which old data can meet an operator's choice. The voters are a, b and c, and the
// operator recovers at c alone. Then any two or all three meet, again and again. A stall is a meeting without the
// stalled daemon. The judge knows the true time of each put. It demands that
//
//	LATE      no daemon gives up a put that was acknowledged after the choice, or shortly before it
//	CONFLICT  no daemon gives up its data after it has seen the old data resist
//	DEAD      otherwise old data without a majority yields, if the clocks are right
//	WORKS     a and b commit without c while both have the old data
//	COMMAND   a further command ends each conflict, also for a daemon that is away

// A plot has the choices of one schedule.
type plot struct {
	empty    bool          // the operator chooses no data
	missed   time.Duration // a put that c lacks comes so long before the choice; zero: there is none
	skew     time.Duration // the clocks of a and b are ahead by this
	restarts bool          // all daemons restart before each meeting
	meetings []string      // the members; with a "+", a user then puts
}

type orderModel struct {
	plot
	t        *testing.T
	ring     *ringOf
	time     time.Duration
	daemons  map[string]*Machine
	disks    map[string]*DurableState
	marks    map[string]Mark
	oldEpoch uint64
	late     []string        // puts that must stay
	saw      map[string]bool // the daemon has seen the old data resist
	puts     int

	mayHaveSeen bool // the old data has had a reason to resist, perhaps beside chosen data without a majority
}

func newOrderModel(t *testing.T, p plot) *orderModel {
	w := &orderModel{plot: p, t: t, time: 1000 * time.Hour, daemons: map[string]*Machine{}, saw: map[string]bool{}}
	w.disks = map[string]*DurableState{}
	w.marks = map[string]Mark{}
	w.ring = &ringOf{t: t, clockOf: w.clockOf}
	for i, name := range []string{"a", "b", "c"} {
		w.daemons[name] = replicaOf(name, uint64(i+1))
		w.disks[name] = &DurableState{}
	}
	return w
}

func (w *orderModel) clockOf(name string) uint64 {
	if name == "c" {
		return uint64(w.time.Microseconds())
	}
	return uint64((w.time + w.skew).Microseconds())
}

// store writes the changes of all daemons, as an owner does after each input.
func (w *orderModel) store() {
	for name, m := range w.daemons {
		m.HandleClock(w.ring.now(), w.clockOf(name))
		change, mark := m.Since(w.marks[name])
		if change == nil {
			continue
		}
		w.marks[name] = mark
		if w.disks[name].Apply(change) != nil {
			w.t.Fatalf("%+v: %s cannot store its change", w.plot, name)
		}
	}
}

func (w *orderModel) form(names string) *Machine {
	var members []*Machine
	for _, name := range strings.Split(names, "") {
		members = append(members, w.daemons[name])
	}
	w.ring.form(members...)
	w.ring.outlastLeases()
	w.store()
	return members[0]
}

func (w *orderModel) put(m *Machine) string {
	w.puts++
	put := fmt.Sprint(putMark, w.puts)
	w.ring.order(m, &Effects{Sends: []Send{{evs.Safe, AppendUpdate(nil, []byte(put))}}})
	w.store()
	return put
}

func (w *orderModel) recover(m *Machine, from string) {
	var fx Effects
	err := m.Recover(from, w.clockOf(m.cfg.Me), &fx)
	if err != nil {
		w.t.Fatalf("COMMAND: %+v: %v", w.plot, err)
	}
	w.ring.order(m, &fx)
	w.ring.outlastLeases()
	w.store()
}

func (w *orderModel) isOld(name string) bool { return uint64(w.daemons[name].epoch) == w.oldEpoch }

func (w *orderModel) restartAll() {
	for name, m := range w.daemons {
		w.daemons[name] = New(m.cfg, w.disks[name])
		w.marks[name] = w.daemons[name].Stored()
	}
}

func (w *orderModel) play() {
	w.put(w.form("abc"))
	w.oldEpoch = uint64(w.daemons["a"].epoch)
	w.time += 2 * time.Hour // more than the skew, so the choice has the time of its clock
	if w.missed != 0 {
		put := w.put(w.form("ab"))
		if w.missed < 2*time.Second {
			w.late = append(w.late, put)
		}
		w.time += w.missed
	}
	w.recover(w.form("c"), map[bool]string{false: "c"}[w.empty])
	for _, meeting := range w.meetings {
		w.time += time.Minute
		if w.restarts {
			w.restartAll()
		}
		w.meet(meeting)
	}
	w.endConflict()
}

func (w *orderModel) meet(meeting string) {
	names, puts := strings.CutSuffix(meeting, "+")
	var old []string
	var brought []holding
	var chosen update.Epoch
	sawConflict := false
	for _, name := range strings.Split(names, "") {
		d := w.daemons[name]
		brought = append(brought, holding{epoch: d.epoch, list: d.voters(), id: d.cfg.ID})
		sawConflict = sawConflict || w.saw[name]
		if w.isOld(name) {
			old = append(old, name)
		} else {
			chosen = d.epoch
		}
	}
	m := w.form(names)
	meetsChoice := len(old) > 0 && len(old) < len(names)
	yields := meetsChoice && !w.isOld(old[0])
	resists := meetsChoice && !yields && hasMajority(chosen, brought)
	seemsAlive := len(old) > 1 || len(w.late) > 0 || w.skew > 0
	isUndated := w.skew < 0 && !strings.Contains(names, "c") // by each present clock, the choice is in the future
	mayResist := sawConflict || w.mayHaveSeen || seemsAlive || isUndated
	switch {
	case yields && len(w.late) > 0:
		w.t.Fatalf("LATE: %+v: at %q, %v give up %v", w.plot, meeting, old, w.late)
	case yields && sawConflict:
		w.t.Fatalf("CONFLICT: %+v: at %q, %v yield", w.plot, meeting, old)
	case resists && !mayResist:
		w.t.Fatalf("DEAD: %+v: at %q, %v resist: %s", w.plot, meeting, old, m.WhyWaiting())
	case !meetsChoice && len(old) > 1 && m.State() != StateStarted:
		w.t.Fatalf("WORKS: %+v: at %q: %s", w.plot, meeting, m.WhyWaiting())
	}
	w.mayHaveSeen = w.mayHaveSeen || (meetsChoice && !yields && mayResist)
	for _, name := range strings.Split(names, "") {
		w.saw[name] = w.saw[name] || resists
	}
	if puts && m.State() == StateStarted {
		put := w.put(m)
		if w.isOld(m.cfg.Me) {
			w.late = append(w.late, put)
		}
	}
}

// endConflict chooses the data of c while b is away, if all three wait.
func (w *orderModel) endConflict() {
	w.time += time.Minute
	if w.skew > 0 || w.form("abc").State() != StateWaiting || w.form("ac").State() != StateWaiting {
		return
	}
	want := putsOf(w.daemons["c"])
	w.recover(w.daemons["c"], "c")
	w.time += time.Minute
	w.form("abc")
	b := w.daemons["b"]
	if b.State() != StateStarted || !slices.Equal(putsOf(b), want) {
		w.t.Fatalf("COMMAND: %+v: b is %v with %v, want %v", w.plot, b.State(), putsOf(b), want)
	}
}

// sequences returns all lists of a length.
func sequences(items []string, length int) [][]string {
	if length == 0 {
		return [][]string{nil}
	}
	var all [][]string
	for _, head := range sequences(items, length-1) {
		for _, item := range items {
			all = append(all, append(slices.Clone(head), item))
		}
	}
	return all
}

func TestChoiceInEachOrder(t *testing.T) {
	var orders [][]string
	for _, length := range testlong.Cases(t, 3, []int{1, 2, 3}) {
		orders = append(orders, sequences([]string{"c+", "ab", "ab+", "ac", "bc+", "abc", "abc+"}, length)...)
	}
	for _, missed := range []time.Duration{0, time.Second, time.Minute} {
		for _, skew := range []time.Duration{0, -time.Hour, time.Hour} {
			for flags := range 4 {
				for _, meetings := range orders {
					meetings = append([]string{"c+"}[:flags>>1&1], meetings...)
					newOrderModel(t, plot{flags&1 != 0, missed, skew, false, meetings}).play()
					newOrderModel(t, plot{flags&1 != 0, missed, skew, true, meetings}).play()
				}
			}
		}
	}
}

// A release stores no time, and a damaged log may have lost later updates. Such a log resists a choice from before its
// start, unless the chosen log has all its updates.
func TestUnknownTimeResists(t *testing.T) {
	for name, c := range map[string]struct {
		missed  time.Duration
		change  func(*DurableState)
		resists bool
	}{
		"stored":            {time.Minute, func(*DurableState) {}, false},
		"doubtful":          {time.Minute, func(d *DurableState) { d.Health = Doubtful }, false},
		"damaged":           {0, func(d *DurableState) { d.Health = Damaged }, true},
		"release":           {time.Minute, func(d *DurableState) { d.Protection = Protection{} }, true},
		"release, all kept": {0, func(d *DurableState) { d.Protection = Protection{} }, false},
	} {
		w := newOrderModel(t, plot{missed: c.missed})
		w.meetings = []string{"c+"}
		w.skew = time.Microsecond // no further command
		w.play()
		c.change(w.disks["a"])
		w.restartAll()
		w.form("ac")
		if w.isOld("a") != c.resists {
			t.Errorf("LATE: %s: a is %v: %s", name, w.daemons["a"].State(), w.daemons["a"].WhyWaiting())
		}
	}
}

// A put reaches the disks before the choice, and commits in a term after it.
func TestPutThatCommitsLate(t *testing.T) {
	w := newOrderModel(t, plot{})
	w.put(w.form("abc"))
	w.oldEpoch = uint64(w.daemons["a"].epoch)
	a := w.form("ab")
	a.HandleSignal(&Effects{})
	w.daemons["b"].HandleSignal(&Effects{})
	w.put(a)
	w.time += time.Minute
	w.recover(w.form("c"), "c")
	w.time += time.Minute
	w.form("ab")
	w.restartAll()
	w.form("ac")
	if !w.isOld("a") {
		t.Error("LATE: a gives up the put")
	}
}

// durable gives the daemons disks, and returns a function with which some of them finish their writes.
func (w *orderModel) durable() (written func(names string)) {
	for name, m := range w.daemons {
		cfg := m.cfg
		cfg.Durable = true
		w.daemons[name] = New(cfg, nil)
	}
	return func(names string) {
		for _, name := range strings.Split(names, "") {
			var fx Effects
			w.daemons[name].HandleWritten(w.ring.now(), w.marks[name].Version, w.marks[name].Length, &fx)
			w.ring.order(w.daemons[name], &fx)
		}
		w.store()
	}
}

// The sync of b hangs, so a put commits long after it has reached the disk of a. No further entry follows.
func TestDiskLearnsOfCommit(t *testing.T) {
	for _, syncTime := range []time.Duration{time.Millisecond, time.Minute} {
		w := newOrderModel(t, plot{})
		written := w.durable()
		w.form("abc")
		written("abc")
		a := w.form("ab")
		written("ab")
		w.put(a)
		written("a")
		w.time += syncTime
		written("b")
		if w.disks["a"].UsedAt+choice.ClockMargin/2 < w.clockOf("a") {
			t.Errorf("LATE: after a sync of %v, the disk has the time of the put's arrival", syncTime)
		}
		a.Advance(a.Deadline(), &Effects{})
		w.store()
		if w.disks["a"].Committed != a.Len() || a.Deadline() != 0 {
			t.Errorf("after a sync of %v, the disk has %d of %d entries as committed", syncTime, w.disks["a"].Committed, a.Len())
		}
	}
}

// A damaged log resists a choice. After an operator has wiped it, a sound daemon that was dead still yields.
func TestDamageLeavesNoConflict(t *testing.T) {
	w := newOrderModel(t, plot{missed: time.Minute, meetings: []string{"c+"}, skew: time.Microsecond})
	w.play()
	w.disks["a"].Health = Damaged
	w.restartAll()
	w.form("ac")
	w.form("bc")
	if w.isOld("b") {
		t.Errorf("DEAD: %s", w.daemons["b"].WhyWaiting())
	}
}

// Dead daemons return together. The advice says that nothing is lost, and names the command.
func TestAdviceForReturnedMajority(t *testing.T) {
	w := newOrderModel(t, plot{meetings: []string{"c+", "abc"}, skew: time.Microsecond})
	w.play()
	why := w.daemons["a"].WhyWaiting().String()
	if !strings.HasSuffix(why, "has all its updates. To continue with that: evensong data recover --from c --yes") {
		t.Errorf("ADVICE: %s", why)
	}
}

// Programs have changed the data on both sides of a forced recovery. The advice names that cause, and the command.
func TestAdviceForRivals(t *testing.T) {
	w := newOrderModel(t, plot{meetings: []string{"c+", "ab+", "abc"}, skew: time.Microsecond})
	w.play()
	why := w.daemons["a"].WhyWaiting().String()
	if !strings.Contains(why, "was cut off") || !strings.HasSuffix(why, "evensong data recover --from DAEMON") {
		t.Errorf("ADVICE: %s", why)
	}
}

// The first of two hosts is lost. The second one has a copy, but no vote.
func TestRecoverAtDaemonWithoutVote(t *testing.T) {
	r := &ringOf{t: t}
	cfg := Config{Me: "a", ID: 1, Voters: []string{"a"}}
	b := New(Config{Me: "b", ID: 2, Voters: cfg.Voters}, nil)
	r.form(New(cfg, nil), b)
	r.order(b, &Effects{Sends: []Send{{evs.Safe, AppendUpdate(nil, []byte(putMark))}}})
	r.form(b)
	err := b.Recover("", 1e9, &Effects{})
	if !errors.Is(err, ErrNoSeat) {
		t.Errorf("without a copy, the error is %v", err)
	}
	r.choose(b, "b", 1e9)
	disk, _, _ := b.DurableState()
	b = New(b.cfg, disk)
	cfg.ID = 3
	a := New(cfg, nil)
	r.form(a, b)
	r.outlastLeases()
	if a.State() != StateStarted || len(putsOf(a)) != 1 || !slices.Equal(a.voters().Counting(), []string{"b"}) {
		t.Errorf("the new host is %v with %v, and the voters are %v", a.State(), putsOf(a), a.voters())
	}
}

// A daemon without a majority, or one that still copies, knows only its file or an old list.
func TestVotersOfDaemonThatCannotKnow(t *testing.T) {
	r, a, _, _ := orderedVoters(t)
	r.form(a)
	for _, err := range []error{a.AddVoter("b", &Effects{}), a.RemoveVoter("d", &Effects{})} {
		if !errors.Is(err, ErrNotStarted) {
			t.Errorf("without a majority, the error is %v", err)
		}
	}
	d := New(Config{Me: "d", ID: 4, Voters: []string{"a", "b", "c", "d"}}, nil)
	d.state = StateCopying
	err := d.AddVoter("d", &Effects{})
	if !errors.Is(err, ErrCopying) {
		t.Errorf("during the copy, the error is %v", err)
	}
}
