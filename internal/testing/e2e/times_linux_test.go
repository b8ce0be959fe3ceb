// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"evensong/client"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// timesScript is a Python program that updates, watches, or holds a lock. It prints a line at each success, and ends if
// it loses the lock.
const timesScript = `
import evensong, sys, time
address, role, name = sys.argv[1:]
with evensong.Space(address) as s:
    while role == "update":
        try:
            s.put("limits", name, 1)
            print(flush=True)
        except evensong.DataError:
            pass
        time.sleep(0.05)
    if role == "watch":
        for _ in s.watch("limits"):
            print(flush=True)
    with s.lock(name) as lock:
        print(flush=True)
        while lock.held():
            time.sleep(0.05)
`

// stage is a cluster with two more hosts for programs. The second one loses its cable.
type stage struct {
	*cluster
	near, far int
}

// pulse has the times at which a program has succeeded.
type pulse struct {
	mu    sync.Mutex
	times []time.Time
	ended bool
	pid   int
}

func (p *pulse) note() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.times = append(p.times, time.Now())
}

func (p *pulse) read() ([]time.Time, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.times), p.ended
}

func (p *pulse) await(t *testing.T) {
	t.Helper()
	testwait.Until(t, func() bool { times, _ := p.read(); return len(times) > 0 }, "the first success of a program")
}

// gap returns the longest time without a success, from a moment on.
func (p *pulse) gap(since time.Time) (longest time.Duration) {
	times, _ := p.read()
	for _, at := range append(times, time.Now()) {
		if at.After(since) {
			longest, since = max(longest, at.Sub(since)), at
		}
	}
	return longest
}

// first returns the time from a moment to the first success, or until now.
func (p *pulse) first(since time.Time) time.Duration {
	times, _ := p.read()
	return append(times, time.Now())[0].Sub(since)
}

func newStage(t *testing.T, daemons int, settings string, prepare func(*daemon)) stage {
	s := stage{newCluster(t, daemons+2), daemons, daemons + 1}
	s.daemons = s.daemons[:daemons]
	// The programs have hosts of their own.
	s.configured(unicast(s.daemons) + "AccessRules { allow read,change }\n" + settings)
	if prepare != nil {
		prepare(s.daemons[0])
	}
	s.start(s.daemons...)
	for _, d := range s.daemons {
		testwait.Until(t, func() bool {
			return testcluster.Run("", setup.binary, "kv", "add", "-s", "unix:"+d.socket(), "started") == nil
		}, "the data at ", d.name)
	}
	return s
}

// run starts a program on a host, and notes each line that it prints.
func (s stage) run(host int, args ...string) *pulse {
	cmd := exec.Command("ip", append([]string{"netns", "exec", s.net.ns(host)}, args...)...)
	cmd.Env = append(os.Environ(), "PYTHONPATH=../../../clients/python", "PYTHONDONTWRITEBYTECODE=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	program := s.spawn(cmd)
	p := &pulse{pid: program.PID()}
	go func() {
		for lines := bufio.NewScanner(program.out); lines.Scan(); {
			p.note()
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		p.ended = true
	}()
	return p
}

func (s stage) python(host int, at *daemon, role, name string) *pulse {
	return s.run(host, "python3", "-S", "-c", timesScript, at.addr(), role, name)
}

// job runs "evensong lock" or "evensong elect". A job that has lost its election prints a second line.
func (s stage) job(host int, at *daemon, verb, name string) *pulse {
	return s.run(host, setup.binary, verb, "-s", at.addr(), name, "--", "sh", "-c", "echo; exec sleep 300")
}

// inGo runs a program that updates or watches, in this process.
func (s stage) inGo(at *daemon, role string) *pulse {
	ctx, p := s.t.Context(), &pulse{}
	options := replicated.WithClient(client.WithDialFunc(s.net.dialer(s.near)), client.WithCloseTimeout(0))
	m := openMap[int](ctx, s.t, s.open(ctx, at.addr(), "", options), "limits")
	go func() {
		for role == "update" && ctx.Err() == nil {
			if m.Put(ctx, "go", 1) == nil {
				p.note()
			}
			time.Sleep(50 * time.Millisecond)
		}
		for range m.Watch(ctx) {
			p.note()
		}
	}()
	return p
}

// holders starts a holder of each kind at a daemon. The function that it returns checks that none has lost its lock.
func (s stage) holders(at *daemon) (check func()) {
	all := map[string]*pulse{
		"lock": s.job(s.near, at, "lock", at.name), "elect": s.job(s.near, at, "elect", at.name),
		"Python": s.python(s.near, at, "hold", "python-"+at.name),
	}
	for _, p := range all {
		p.await(s.t)
	}
	return func() {
		for kind, p := range all {
			if times, ended := p.read(); ended || len(times) != 1 {
				s.t.Errorf("the holder (%s) that began at %s has lost its lock", kind, at.name)
			}
		}
	}
}

// drop makes the host of a daemon lose packets.
func (s stage) drop(d *daemon, in, out string) {
	if _, err := exec.LookPath("nft"); err != nil {
		s.t.Skip("NOT RUN: no program nft (apt-get install nftables)")
	}
	rules := fmt.Sprintf(`table ip t {
		chain i { type filter hook prerouting priority 0; %s; }
		chain o { type filter hook postrouting priority 0; %s; }
	}`, in, out)
	s.net.must(rules, "ip", "netns", "exec", s.net.ns(d.i), "nft", "-f", "-")
}

// mountState gives a daemon a file system of its own.
func mountState(d *daemon, args ...string) {
	t := d.c.t
	if err := os.Mkdir(d.path(".state"), 0o700); err != nil {
		t.Fatal(err)
	}
	err := testcluster.Run("", append(append([]string{"mount"}, args...), d.path(".state"))...)
	if err != nil {
		t.Skip("NOT RUN: ", err)
	}
	t.Cleanup(func() { _ = testcluster.Run("", "umount", "--lazy", d.path(".state")) })
	if err := os.Chmod(d.path(".state"), 0o700); err != nil {
		t.Fatal(err)
	}
}

// A timesFault happens to the first daemons, which are a minority.
type timesFault struct {
	name    string
	daemons int
	prepare func(d *daemon)          // before the start; nil: nothing
	begin   func(s stage, d *daemon) // nil: nothing
	every2s func(d *daemon)          // nil: nothing
}

func lossOf(percent int) func(stage, *daemon) {
	rule := fmt.Sprintf("numgen random mod 100 < %d drop", percent)
	return func(s stage, d *daemon) { s.drop(d, rule, rule) }
}

const udpLost = "meta l4proto udp drop"

// timesFaults begins with those that every run checks.
var timesFaults = []timesFault{
	{name: "two without power", daemons: 5, begin: func(s stage, d *daemon) { s.net.cable(d.i, false) }},
	{name: "none", daemons: 3},
	{name: "hung", daemons: 3, begin: func(_ stage, d *daemon) { d.hold() }},
	{name: "killed every 2 s", daemons: 3, every2s: func(d *daemon) { d.kill(); d.start() }},
	{name: "restarted every 2 s", daemons: 3, every2s: func(d *daemon) { d.stop(); d.start() }},
	{name: "loses 10 %", daemons: 3, begin: lossOf(10)},
	{name: "loses 30 %", daemons: 3, begin: lossOf(30)},
	{name: "loses 60 %", daemons: 3, begin: lossOf(60)},
	{name: "two cut from the daemons", daemons: 5, begin: func(s stage, d *daemon) { s.drop(d, udpLost, udpLost) }},
	{name: "receives nothing", daemons: 3, begin: func(s stage, d *daemon) { s.drop(d, udpLost, "accept") }},
	{name: "sends nothing", daemons: 3, begin: func(s stage, d *daemon) { s.drop(d, "accept", udpLost) }},
	{name: "cut from one peer", daemons: 3, begin: func(s stage, d *daemon) { s.net.strangers(true, d.i, d.i+1) }},
	{name: "full disk", daemons: 3,
		prepare: func(d *daemon) { mountState(d, "-t", "tmpfs", "-o", "size=64m", "none") },
		begin:   func(_ stage, d *daemon) { d.fillDisk(64 << 20) }},
	{name: "frozen disk", daemons: 3,
		prepare: func(d *daemon) {
			d.c.net.must("", "mkfs.ext4", "-q", d.path(".disk"), "128m")
			mountState(d, "-o", "loop", d.path(".disk"))
		},
		begin: func(s stage, d *daemon) {
			s.t.Cleanup(func() { _ = testcluster.Run("", "fsfreeze", "--unfreeze", d.path(".state")) })
			s.net.must("", "fsfreeze", "--freeze", d.path(".state"))
		}},
}

// TestTimes checks the times of docs/replicated.md under the faults of a minority, for Go, Python and commands.
// EVENSONG_E2E_TIMES is the number of faults, from the first on.
func TestTimes(t *testing.T) {
	cables(t)
	for _, f := range timesFaults[:min(number(t, "EVENSONG_E2E_TIMES", 1), len(timesFaults))] {
		t.Run(f.name, func(t *testing.T) { runTimes(t, f) })
	}
}

func runTimes(t *testing.T, f timesFault) {
	s := newStage(t, f.daemons, "", f.prepare)
	minority, sound := s.daemons[:f.daemons/2], s.daemons[f.daemons-1]
	if strings.Contains(f.name, "peer") {
		sound = s.daemons[0] // the others leave out the second daemon
		minority = s.daemons[1:2]
	}
	faulty := minority[0]
	checks := []func(){s.holders(faulty), s.holders(sound)}
	updates := []*pulse{s.inGo(faulty, "update"), s.inGo(sound, "update"), s.python(s.near, faulty, "update", "python")}
	watches := []*pulse{s.inGo(faulty, "watch"), s.python(s.near, faulty, "watch", "")}
	crashed, hung := s.job(s.near, sound, "lock", "crashed"), s.job(s.near, sound, "lock", "hung")
	cut := s.python(s.far, sound, "hold", "cut")
	for _, p := range slices.Concat(updates, watches, []*pulse{crashed, hung, cut}) {
		p.await(t)
	}
	next := map[string]*pulse{}
	for _, name := range []string{"crashed", "hung", "cut"} {
		next[name] = s.job(s.near, faulty, "lock", name)
	}
	time.Sleep(time.Second) // until these have connected

	began := time.Now()
	for _, d := range minority {
		if f.begin != nil {
			f.begin(s, d)
		}
	}
	s.net.cable(s.far, false)
	failed := time.Now()
	// A helper in the process group holds the lock.
	_, _ = syscall.Kill(crashed.pid, syscall.SIGKILL), syscall.Kill(-hung.pid, syscall.SIGSTOP)
	for i := range 6 {
		if f.every2s != nil {
			f.every2s(faulty)
		}
		time.Sleep(time.Until(failed.Add(time.Duration(i+1) * 2 * time.Second)))
	}

	for _, check := range checks {
		check()
	}
	replaced := 4500 * time.Millisecond
	if f.name == "none" || f.prepare != nil {
		replaced = 3500 * time.Millisecond
	}
	var figures []string
	want := func(what string, got, least, most time.Duration) {
		figures = append(figures, fmt.Sprintf("%s %.2f s", what, got.Seconds()))
		if got < least || got > most {
			t.Errorf("%s: %v, want %v to %v; stalls of the machine: %v", what, got, least, most, s.stalls(began))
		}
	}
	want("pause in Go", max(updates[0].gap(began), updates[1].gap(began)), 0, 1500*time.Millisecond)
	want("in Python", updates[2].gap(began), 0, 1500*time.Millisecond)
	want("blind in Go", watches[0].gap(began), 0, 5*time.Second)
	want("in Python", watches[1].gap(began), 0, 5*time.Second)
	want("crashed", next["crashed"].first(failed), 2*time.Second, replaced)
	want("cut off", next["cut"].first(failed), 2*time.Second, replaced)
	want("hung", next["hung"].first(failed), 9*time.Second, 11500*time.Millisecond)
	t.Log(strings.Join(figures, ", "))
}

// With slow timers, a host that hangs costs no program its lock, wherever the program is connected.
func TestTimesWithSlowTimers(t *testing.T) {
	cables(t)
	all := []string{"TimerProfile = WAN\n", "TokenTimeout = 5000\n"}
	for _, settings := range all[:min(number(t, "EVENSONG_E2E_TIMES", 1), len(all))] {
		t.Run(strings.TrimSpace(settings), func(t *testing.T) {
			s := newStage(t, 3, settings, nil)
			checks := []func(){s.holders(s.daemons[0]), s.holders(s.daemons[2])}
			updates := s.inGo(s.daemons[0], "update")
			updates.await(t)
			began := time.Now()
			s.daemons[2].hold()
			testwait.Until(t, func() bool {
				times, _ := updates.read()
				return times[len(times)-1].Sub(began) > 4*time.Second
			}, "updates without the daemon")
			for _, check := range checks {
				check()
			}
			t.Logf("updates have paused for %v", updates.gap(began))
		})
	}
}
