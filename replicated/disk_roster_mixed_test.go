// SPDX-License-Identifier: Apache-2.0

package replicated_test

import (
	"bufio"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"evensong/daemon"
	"evensong/internal/testing/interop"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testrelease"
	"evensong/internal/testing/testseed"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// Programs of 0.7.0 and of this source share a disk machine while its members change. Nobody calls SetCopies.
func TestRosterWithRelease(t *testing.T) {
	testlong.Test(t, "releases from the history")
	testrelease.Mix(t, testrelease.WithTCP)
	programs := map[bool]string{
		true:  testrelease.Program(t, testrelease.WithTCP, "testdata/member"),
		false: testrelease.Build(t, "./replicated/testdata/member"),
	}
	for seed := range testseed.Of(t, 1, 12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			c := &mixedStores{
				T: t, random: rand.New(rand.NewPCG(seed, 0)), programs: programs, dir: t.TempDir(),
				beganOld: seed%2 == 0,
				running:  map[string]*mixedStore{}, addresses: map[string]string{}, everListed: map[string]bool{},
			}
			cfg := daemon.Config{Voters: []string{"d"}, StateDir: t.TempDir()}
			c.daemon = testdaemon.OnSockets(t).Start(cfg)
			c.run()
		})
	}
}

// mixedStores has one daemon, and processes of testdata/member.
type mixedStores struct {
	*testing.T
	random   *rand.Rand
	daemon   *daemon.Daemon
	programs map[bool]string // by isOld
	dir      string

	list       []string // sorted
	everListed map[string]bool
	beganOld   bool // a program of 0.7.0 may have begun the log, without a roster
	running    map[string]*mixedStore
	addresses  map[string]string // a killed program keeps its address, and so need not wait for its lease
	operations []string          // one writer runs at a time, so this is their order
}

type mixedStore struct {
	name  string
	isOld bool
	cmd   *exec.Cmd
	in    io.WriteCloser
	out   *bufio.Scanner
}

func (c *mixedStores) run() {
	c.begin()
	steps := []func(){c.grow, c.grow, c.shrink, c.shrink, c.swap, c.swap, c.join, c.refuseStranger}
	c.random.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
	for _, step := range append(steps, c.wipe, c.shrink) { // a wiped store needs a second member as its donor
		step()
		c.wantCopies()
		c.wantOperations()
	}
	c.convert(false, c.list)
	c.wantRoster()
	c.convert(true, c.list) // they trim the log beside the roster and the note of the refusal
	c.fill()
	c.wantOperations()
	c.convert(false, c.list[:1])
	c.wantRoster()
	c.wantOperations()
	for _, name := range c.list {
		c.stop(name)
	}
}

func (c *mixedStores) begin() {
	c.list = []string{"a", "b", "c"}[:1+c.random.IntN(3)]
	for _, name := range c.list {
		c.everListed[name] = true
		c.start(name, c.beganOld && (name == "a" || c.coin()), c.list)
	}
	for _, name := range c.list {
		c.expect(c.running[name], "ready")
	}
	c.fill()
}

// grow adds a member with an empty store, or one that has left earlier.
func (c *mixedStores) grow() {
	isRunning := func(name string) bool { return c.running[name] != nil }
	name, others := c.pick(slices.DeleteFunc([]string{"a", "b", "c", "d", "e"}, isRunning)), c.list
	c.list, c.everListed[name] = slices.Sorted(slices.Values(append([]string{name}, others...))), true
	c.expect(c.start(name, c.coin(), c.list), "ready")
	for _, other := range others {
		c.restart(other, c.coin())
	}
}

// shrink keeps a majority of all names, because programs of 0.7.0 alone lower neither the roster nor Copies.
func (c *mixedStores) shrink() {
	if len(c.list)-1 <= len(c.everListed)/2 {
		return
	}
	name := c.pick(c.list)
	c.list = c.except(name)
	stopsFirst := c.coin()
	if stopsFirst {
		c.stop(name)
	}
	for _, other := range c.list {
		c.restart(other, c.coin())
	}
	if !stopsFirst {
		c.stop(name)
	}
}

// swap upgrades or downgrades a member.
func (c *mixedStores) swap() {
	name := c.pick(c.list)
	c.restart(name, !c.running[name].isOld)
}

// join runs a store without a list for a while.
func (c *mixedStores) join() {
	joiner := c.start("joiner", c.coin(), nil)
	c.expect(joiner, "ready")
	c.write(joiner, 20)
	c.expect(joiner, "done")
	c.wantOperations()
	c.stop("joiner")
}

// wipe replaces a store by an empty one, whose donors all have the other release.
func (c *mixedStores) wipe() {
	name, isOld := c.pick(c.list), c.coin()
	c.convert(!isOld, c.except(name))
	c.wantOperations()
	c.stop(name)
	c.check(os.RemoveAll(filepath.Join(c.dir, name)))
	p := c.start(name, isOld, c.list)
	c.expect(p, "ready")
	c.send(p, "transfers")
	if c.read(p) == "0" {
		c.Fatalf("the empty store of %s is ready without a transfer", name)
	}
}

// refuseStranger makes a program of this source leave the note of a refusal.
func (c *mixedStores) refuseStranger() {
	dir := filepath.Join(c.dir, "stranger")
	c.check(os.Mkdir(dir, 0o700))
	c.check(os.WriteFile(filepath.Join(dir, "store"), fmt.Appendf(nil, `{"Mark": %q}`, replicated.Unmarked), 0o600))
	c.expect(c.start("stranger", false, nil), "refused")
	c.stop("stranger")
}

func (c *mixedStores) convert(isOld bool, names []string) {
	for _, name := range names {
		if c.running[name].isOld != isOld {
			c.restart(name, isOld)
		}
	}
}

// restart kills or stops a member while another one writes, and starts it with the present list.
func (c *mixedStores) restart(name string, isOld bool) {
	var writer *mixedStore
	if others := c.except(name); len(others) > 0 {
		writer = c.running[c.pick(others)]
		c.write(writer, 1+c.random.IntN(12))
	}
	if p := c.running[name]; c.coin() {
		c.Log("kill", name)
		c.check(p.cmd.Process.Kill())
		_ = p.cmd.Wait() // it reports the signal
	} else {
		c.stop(name)
	}
	c.expect(c.start(name, isOld, c.list), "ready")
	if writer != nil {
		c.expect(writer, "done")
	}
}

// fill writes more than the log holds.
func (c *mixedStores) fill() {
	writer := c.running[c.pick(c.list)]
	c.write(writer, 50)
	c.expect(writer, "done")
}

// write begins n operations. The caller must await their acknowledgement.
func (c *mixedStores) write(p *mixedStore, n int) {
	for range n {
		c.operations = append(c.operations, p.name+strconv.Itoa(len(c.operations)))
	}
	c.send(p, "do "+strings.Join(c.operations[len(c.operations)-n:], " "))
}

func (c *mixedStores) wantOperations() {
	c.Helper()
	for _, name := range slices.Sorted(maps.Keys(c.running)) {
		c.send(c.running[name], "list")
		c.expect(c.running[name], strings.Join(c.operations, " "))
	}
}

// wantRoster waits until the roster is the list. Copies may have stayed under 0.7.0, and too few must be a problem.
func (c *mixedStores) wantRoster() {
	c.Helper()
	var status daemon.Status
	testwait.Until(c, func() bool {
		var err error
		status, err = c.daemon.Status(c.Context())
		c.check(err)
		if len(status.DiskMachines) != 1 {
			return false
		}
		m, majority := status.DiskMachines[0], len(c.list)/2+1
		isTold := strings.Contains(strings.Join(status.Problems, "\n"), fmt.Sprintf("to keep %d copies", majority))
		return slices.Equal(m.Roster, c.list) && slices.Equal(m.Refused, []string{"stranger"}) &&
			isTold == (m.Copies != majority)
	}, "the roster", c.list, func() string { return fmt.Sprintf("%+v", status) })
	c.wantCopies()
}

// wantCopies checks that Copies follows a roster that the log has had from its beginning.
func (c *mixedStores) wantCopies() {
	c.Helper()
	status, err := c.daemon.Status(c.Context())
	c.check(err)
	for _, m := range status.DiskMachines {
		if !c.beganOld && m.Copies != len(m.Roster)/2+1 {
			c.Fatalf("ROSTER: Copies is %d for the roster %v", m.Copies, m.Roster)
		}
	}
}

func (c *mixedStores) start(name string, isOld bool, list []string) *mixedStore {
	c.Logf("start %s with %v, of 0.7.0: %v", name, list, isOld)
	if c.addresses[name] == "" {
		c.addresses[name] = testport.Addr(c.T).String()
	}
	dir := filepath.Join(c.dir, name)
	c.check(os.MkdirAll(dir, 0o700))
	args := append([]string{c.daemon.ListenAddrs()[0].String(), c.addresses[name], dir, name}, list...)
	cmd := interop.Command(c.T, c.programs[isOld], args...)
	cmd.Stderr = c.Output()
	in, err := cmd.StdinPipe()
	c.check(err)
	out, err := cmd.StdoutPipe()
	c.check(err)
	c.check(cmd.Start())
	c.Cleanup(func() { _ = cmd.Wait() }) // after a failure, the end of the test kills the process
	c.running[name] = &mixedStore{name, isOld, cmd, in, bufio.NewScanner(out)}
	return c.running[name]
}

func (c *mixedStores) stop(name string) {
	c.Log("stop", name)
	p := c.running[name]
	delete(c.running, name)
	defer p.limit().Stop()
	c.check(p.in.Close())
	c.check(p.cmd.Wait())
}

// limit kills a program that hangs.
func (p *mixedStore) limit() *time.Timer {
	return time.AfterFunc(time.Until(testwait.Deadline()), func() { _ = p.cmd.Process.Kill() })
}

func (c *mixedStores) send(p *mixedStore, line string) {
	_, err := fmt.Fprintln(p.in, line)
	c.check(err)
}

func (c *mixedStores) read(p *mixedStore) string {
	c.Helper()
	defer p.limit().Stop()
	if !p.out.Scan() {
		status, err := c.daemon.Status(c.Context())
		c.Fatalf("%s has ended or hung; the status is %+v, %v", p.name, status, err)
	}
	return p.out.Text()
}

func (c *mixedStores) expect(p *mixedStore, want string) {
	c.Helper()
	if got := c.read(p); got != want {
		c.Fatalf("%s says %q, want %q", p.name, got, want)
	}
}

func (c *mixedStores) check(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c *mixedStores) coin() bool { return c.random.IntN(2) == 0 }

func (c *mixedStores) pick(names []string) string { return names[c.random.IntN(len(names))] }

func (c *mixedStores) except(name string) []string {
	return slices.DeleteFunc(slices.Clone(c.list), func(n string) bool { return n == name })
}
