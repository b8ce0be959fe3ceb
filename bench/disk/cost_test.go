// SPDX-License-Identifier: Apache-2.0

//go:build bars

package disk

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net/netip"
	"os"
	"path/filepath"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"evensong/daemon"
	"evensong/examples/sqlite/store"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testport"
	"evensong/replicated"
)

// A replica is a member of Evensong or Raft, with the store of the SQLite example.
type replica interface {
	Do(context.Context, store.Statement) (store.Outcome, error)
	Latest(context.Context) error
}

func TestMain(m *testing.M) {
	if len(os.Args) < 2 || os.Args[1] != "member" {
		os.Exit(m.Run())
	}
	me, _ := strconv.Atoi(os.Args[3])
	err := member(os.Args[2], me, os.Args[4:])
	if err != nil {
		log.Fatal(err)
	}
}

// member runs in a process of its own. It performs each load that it reads from its input, and then prints a line.
func member(system string, me int, addresses []string) error {
	s, err := store.Open("db")
	if err != nil {
		return err
	}
	var r replica
	if system == "evensong" {
		r, err = openEvensong(s, me, addresses)
	} else {
		r, err = openRaft(s, me, addresses, system == "raft-gather")
	}
	ctx, value := context.Background(), rowValue[:100]
	do := func(op store.Statement) error {
		outcome, err := r.Do(ctx, op)
		if err == nil && outcome.Refused != 0 {
			return outcome.Refused
		}
		return err
	}
	loads := map[string]func(i int) error{
		"create": func(int) error { return do(store.Statement{SQL: "CREATE TABLE t (id INTEGER PRIMARY KEY, value)"}) },
		"write": func(i int) error {
			return do(store.Statement{SQL: "REPLACE INTO t VALUES (?, ?)", Args: []any{i * 7919 % keys, value}})
		},
		"read": func(i int) error {
			err := r.Latest(ctx)
			if err != nil {
				return err
			}
			rows, err := s.Query(ctx, store.Statement{SQL: "SELECT value FROM t WHERE id = ?", Args: []any{i % keys}})
			if err == nil && len(rows) != 1 {
				return errors.New("a key is missing")
			}
			return err
		},
	}
	for err == nil {
		var l load
		var profile string
		_, err = fmt.Scan(&l.name, &l.callers, &l.calls, &profile)
		if err == nil {
			err = profiled(profile, func() error { return share(l.callers, l.calls, loads[l.name]) })
			fmt.Println(err)
		}
	}
	return err
}

// profiled writes a CPU profile of a call, unless the path is "-".
func profiled(path string, call func() error) error {
	if path == "-" {
		return call()
	}
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	err = errors.Join(pprof.StartCPUProfile(f), call())
	pprof.StopCPUProfile()
	return errors.Join(err, f.Close())
}

func openEvensong(s *store.Store, me int, addresses []string) (replica, error) {
	ctx := context.Background()
	cfg := daemon.Config{Name: names[me], Voters: names, PeerHosts: addresses, StateDir: "daemon"}
	cfg.Bind = netip.MustParseAddrPort(addresses[me])
	d, err := daemon.Start(ctx, cfg)
	if err != nil {
		return nil, err
	}
	space, err := d.Open(ctx, "sql", replicated.WithLatest())
	if err != nil {
		return nil, err
	}
	streams, err := replicated.ListenTCP(addresses[me], "")
	if err != nil {
		return nil, err
	}
	config := replicated.DiskConfig{Name: cfg.Name, Members: names, Streams: streams, Dir: "."}
	return replicated.OpenDiskMachine(ctx, space, "db", s, config)
}

const keys = 10_000

// A load runs at the first member, which is Raft's leader.
type load struct {
	name           string
	callers, calls int
}

// A system has three members.
type system struct {
	name      string
	processes []*testcluster.Process
	in        io.Writer // of the first member
	out       *bufio.Reader
}

func startSystem(t *testing.T, name string) *system {
	s := &system{name: name}
	program, err := os.Executable()
	must(t, err)
	var addresses []string
	for range names {
		addresses = append(addresses, testport.Addr(t).String())
	}
	for i := range names {
		cmd := testcluster.Command(append([]string{program, "member", name, strconv.Itoa(i)}, addresses...))
		cmd.Dir = t.TempDir()
		in, err := cmd.StdinPipe()
		must(t, err)
		out, err := cmd.StdoutPipe()
		must(t, err)
		if i == 0 {
			s.in, s.out = in, bufio.NewReader(out)
		}
		s.processes = append(s.processes, testcluster.Launch(t, cmd))
	}
	return s
}

// measure returns the µs of CPU time that a call takes at all members together.
func (s *system) measure(t *testing.T, l load, profile string) float64 {
	before := cpuTime(t, s.processes)
	_, err := fmt.Fprintln(s.in, l.name, l.callers, l.calls, profile)
	must(t, err)
	answer, err := s.out.ReadString('\n')
	must(t, err)
	if strings.TrimSpace(answer) != "<nil>" {
		t.Fatalf("%s: %s", s.name, answer)
	}
	if l.name == "write" { // the other members apply the last writes
		time.Sleep(200 * time.Millisecond)
	}
	return float64((cpuTime(t, s.processes) - before).Microseconds()) / float64(l.calls)
}

// TestCost compares CPU times with the better of two ways to use Raft. With -artifacts, it keeps profiles of the first
// member, from a further round.
func TestCost(t *testing.T) {
	const rounds = 5
	systems := []*system{startSystem(t, "evensong"), startSystem(t, "raft"), startSystem(t, "raft-gather")}
	for _, s := range systems {
		s.measure(t, load{"create", 1, 1}, "-")
		s.measure(t, load{"write", 64, keys}, "-")
	}
	for _, c := range []struct {
		evensong, raft load
		bar            float64
	}{
		{load{"write", 64, 10_000}, load{"write", 64, 10_000}, 1.5},
		{load{"read", 1, 20_000}, load{"read", 1, 1_000}, 0.1},
	} {
		loads := []load{c.evensong, c.raft, c.raft}
		costs := make([][]float64, len(systems))
		for round := range rounds {
			for turn := range systems {
				i := (round + turn) % len(systems)
				costs[i] = append(costs[i], systems[i].measure(t, loads[i], "-"))
			}
		}
		var medians []float64
		for i, s := range systems {
			s.measure(t, loads[i], filepath.Join(t.ArtifactDir(), s.name+"-"+c.raft.name+".pprof"))
			medians = append(medians, slices.Sorted(slices.Values(costs[i]))[rounds/2])
			t.Logf("%s, %s: median of %.1f µs of CPU time, rounds %.1f", c.raft.name, s.name, medians[i], costs[i])
		}
		ratio := medians[0] / slices.Min(medians[1:])
		t.Logf("%s: %.3f times Raft's CPU time", c.raft.name, ratio)
		if ratio > c.bar {
			t.Errorf("the bar is %v", c.bar)
		}
	}
}
