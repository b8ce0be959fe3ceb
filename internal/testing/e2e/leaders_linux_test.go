// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	embedded "evensong/daemon"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// candidateRole is the variable that makes the test program a candidate of an election.
const candidateRole = "EVENSONG_E2E_CANDIDATE"

// runCandidate leads whenever it can. It prints "leads" and "stops", and each change of whether its process is watched.
//
//	exit ADDRESS                 WithReleaseOnExit, beside a separate daemon
//	lease INDEX DIR ADDRESS...   WithLease, with an embedded daemon; it also writes all the time
func runCandidate(args []string) {
	ctx := context.Background()
	var s *replicated.Space
	var err error
	if args[0] == "exit" {
		s, err = replicated.Open(ctx, args[1], "", replicated.WithReleaseOnExit())
	} else {
		s, err = openMember(ctx, args[1], args[2], args[3:])
	}
	if err != nil {
		log.Fatal(err)
	}
	go func() {
		for last := ""; ; time.Sleep(20 * time.Millisecond) {
			if now := fmt.Sprint("watched ", s.Status().ReleasesOnExit); now != last {
				fmt.Println(now)
				last = now
			}
		}
	}()
	log.Fatal(s.Lead(ctx, "e", func(ctx context.Context, _ replicated.Token) error {
		fmt.Println("leads")
		<-ctx.Done()
		fmt.Println("stops")
		return nil
	}))
}

// memberCallers is how many goroutines of each embedded member write without a pause.
const memberCallers = 8

func openMember(ctx context.Context, index, dir string, addresses []string) (*replicated.Space, error) {
	cfg := embedded.Config{Name: "m" + index, Cluster: filepath.Base(dir), StateDir: filepath.Join(dir, "m"+index)}
	for i, address := range addresses {
		cfg.Voters = append(cfg.Voters, "m"+strconv.Itoa(i))
		cfg.Peers = append(cfg.Peers, netip.MustParseAddrPort(address))
	}
	cfg.Bind = cfg.Peers[slices.Index(cfg.Voters, cfg.Name)]
	d, err := embedded.Start(ctx, cfg)
	if err != nil {
		return nil, err
	}
	s, err := d.Open(ctx, "", replicated.WithLease(time.Second))
	if err != nil {
		return nil, err
	}
	for range memberCallers {
		go func() {
			for {
				_, _ = s.Counter("load").Add(ctx, 1) // faults may fail it
			}
		}()
	}
	return s, nil
}

// candidateScript is the same candidate in Python. Its arguments are its option and its addresses.
const candidateScript = `
import evensong, sys, threading, time
option = {"release_on_exit": True} if sys.argv[1] == "exit" else {"lease": 1}
s = evensong.Space(sys.argv[2].split(","), **option)
def say(line):
    sys.stdout.write(line + "\n")
def report(last=None):
    while True:
        now = (s.terms() or evensong.Terms()).release_on_exit
        if now != last:
            say("watched " + str(now).lower())
        last = now
        time.sleep(0.02)
threading.Thread(target=report).start()
with s.lead("e") as lead:
    say("leads")
    while lead.held():
        time.sleep(0.02)
    say("stops")
`

// A candidate is the process of such a program.
type candidate struct {
	*child
	mu    sync.Mutex
	lines []string
	led   time.Time // when it has said "leads" last
}

func (c *cluster) startCandidate(args ...string) *candidate {
	cmd := testcluster.Command(args, candidateRole+"=1",
		"PYTHONPATH=../../../clients/python", "PYTHONDONTWRITEBYTECODE=1")
	p := &candidate{child: c.spawn(cmd)}
	go func() {
		for lines := bufio.NewScanner(p.out); lines.Scan(); {
			p.mu.Lock()
			p.lines = append(p.lines, lines.Text())
			if lines.Text() == "leads" {
				p.led = time.Now()
			}
			p.mu.Unlock()
		}
	}()
	return p
}

// said returns the last line that begins with one of some words.
func (p *candidate) said(words ...string) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, line := range slices.Backward(p.lines) {
		if slices.Contains(words, strings.Fields(line)[0]) {
			return line
		}
	}
	return ""
}

func (p *candidate) leads() bool { return p.said("leads", "stops") == "leads" }

func (p *candidate) awaitWatched(t *testing.T, want bool) {
	t.Helper()
	testwait.Until(t, func() bool { return p.said("watched") == fmt.Sprint("watched ", want) }, "watched ", want)
}

// awaitLeader returns the index of the candidate that leads.
func awaitLeader(t *testing.T, all []*candidate) (i int) {
	t.Helper()
	testwait.Until(t, func() bool {
		i = slices.IndexFunc(all, func(p *candidate) bool { return p.Running() && p.leads() })
		return i >= 0
	}, "a leader")
	return i
}

// killLeaders kills the leader and starts it again, several times. It returns the sorted times until the next one led.
func killLeaders(t *testing.T, all []*candidate, start func(i int) *candidate) (times []time.Duration) {
	t.Helper()
	for round := range runs(t) {
		i := awaitLeader(t, all)
		time.Sleep(300*time.Millisecond + time.Duration(round)*37*time.Millisecond) // so that the others are in line
		killed := time.Now()
		all[i].Kill()
		next := all[awaitLeader(t, all)]
		next.mu.Lock()
		times = append(times, next.led.Sub(killed))
		next.mu.Unlock()
		all[i] = start(i)
		testwait.Until(t, func() bool { return all[i].said("watched") != "" }, "the start of a candidate")
	}
	slices.Sort(times)
	t.Logf("the next one has led after %v", times)
	return times
}

// inBothLanguages runs a test with the command of a candidate in Go, and in Python.
func inBothLanguages(t *testing.T, test func(t *testing.T, command []string)) {
	t.Run("Go", func(t *testing.T) { test(t, []string{os.Args[0]}) })
	t.Run("Python", func(t *testing.T) { test(t, []string{"python3", "-S", "-u", "-c", candidateScript}) })
}

// With the release on exit, the next program leads within 100 ms of a kill. That holds after a restart of the local
// daemon, too, which the leader survives at another one.
func TestReleaseOnExit(t *testing.T) {
	inBothLanguages(t, func(t *testing.T, command []string) {
		k := newKeepers(t, 3)
		k.begin()
		start := func(i int) *candidate {
			p := k.startCandidate(append(command, "exit", "unix:"+k.daemons[i].socket())...)
			p.awaitWatched(t, true)
			return p
		}
		all := []*candidate{start(0), start(1), start(2)}
		i := awaitLeader(t, all)
		k.daemons[i].kill()
		all[i].awaitWatched(t, false)
		time.Sleep(4 * time.Second)
		k.daemons[i].start()
		all[i].awaitWatched(t, true)
		if all[i].said("stops") != "" {
			t.Fatal("the leader has not survived the restart of its daemon")
		}
		times := killLeaders(t, all, start)
		if median := times[len(times)/2]; median > 100*time.Millisecond || times[len(times)-1] > time.Second {
			t.Errorf("the next one has led after %v, want 100 ms", times)
		}
	})
}

// A Python program renews a short lease in time, and is replaced after that lease when it hangs.
func TestShortLeaseInPython(t *testing.T) {
	k := newKeepers(t, 3)
	k.begin()
	start := func(i int) *candidate {
		return k.startCandidate("python3", "-S", "-u", "-c", candidateScript, "lease", "unix:"+k.daemons[i].socket())
	}
	all := []*candidate{start(0)}
	awaitLeader(t, all)
	all = append(all, start(1))
	k.daemons[2].hold()
	time.Sleep(3 * time.Second)
	if all[0].said("stops") != "" {
		t.Fatal("the leader has lost its lease")
	}
	hung := time.Now()
	_ = all[0].Cmd.Process.Signal(syscall.SIGSTOP)
	awaitLeader(t, all[1:])
	if took := time.Since(hung); took < 750*time.Millisecond || took > 1500*time.Millisecond {
		t.Errorf("the next one has led after %v, want 0.75 s to 1.5 s", took)
	}
}

// An embedded leader with a lease of 1 s stays under load while other members are killed or hang. After its own kill,
// the next one leads within 1.5 s.
func TestShortLeaseEmbedded(t *testing.T) {
	c := makeCluster(t, 0, false)
	addresses := []string{testport.Addr(t).String(), testport.Addr(t).String(), testport.Addr(t).String()}
	start := func(i int) *candidate {
		return c.startCandidate(append([]string{os.Args[0], "lease", strconv.Itoa(i), c.dir}, addresses...)...)
	}
	all := []*candidate{start(0), start(1), start(2)}
	leader := awaitLeader(t, all)
	for round := range number(t, "EVENSONG_E2E_LEADERS", 2) {
		i := (leader + 1 + round%2) % len(all)
		all[i].Kill()
		time.Sleep(300 * time.Millisecond)
		all[i] = start(i)
		all[i].awaitWatched(t, false)
		time.Sleep(time.Second)
		_ = all[i].Cmd.Process.Signal(syscall.SIGSTOP)
		time.Sleep(time.Duration(1+round%5) * 300 * time.Millisecond)
		_ = all[i].Cmd.Process.Signal(syscall.SIGCONT)
		time.Sleep(time.Second)
		if all[leader].said("stops") != "" {
			t.Fatalf("the leader has lost its lease in round %d", round+1)
		}
	}
	times := killLeaders(t, all, start)
	if times[0] < 750*time.Millisecond || times[len(times)/2] > 1500*time.Millisecond {
		t.Errorf("the next one has led after %v, want 0.75 s to 1.5 s", times)
	}
}
