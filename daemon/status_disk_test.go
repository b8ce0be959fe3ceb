// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"bytes"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/server/setup"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// markStore is a disk machine whose only state is its mark. Its result is the length of an operation, plus its bias.
type markStore struct {
	mark string
	bias int
	hold chan struct{} // Restore and the operation "hang" wait until it closes
}

func (s *markStore) Resume() (string, error) { return s.mark, nil }
func (s *markStore) Sync() error             { return nil }

func (s *markStore) Commit(mark string) error {
	s.mark = mark
	return nil
}

func (s *markStore) Apply(_ replicated.Moment, operation string) (int, error) {
	if operation == "hang" && s.hold != nil {
		<-s.hold
	}
	return len(operation) + s.bias, nil
}

func (s *markStore) Freeze() func(io.Writer) error {
	mark := s.mark
	return func(w io.Writer) error {
		_, err := io.WriteString(w, mark)
		return err
	}
}

func (s *markStore) Restore(r io.Reader) error {
	mark, err := io.ReadAll(r)
	if s.hold != nil {
		<-s.hold
	}
	if err == nil {
		s.mark = string(mark)
	}
	return err
}

type markObject = replicated.DiskObject[string, int]

// stores has the daemons a, b and c, and a store for each. Separate daemons know nothing about their programs.
type stores struct {
	*service
	areSeparate bool
	log         lockedLog
}

func eachKindOfDaemon(t *testing.T, test func(*stores)) {
	for name, areSeparate := range map[string]bool{"embedded": false, "separate": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				captureLog(t)
				s := &stores{service: newService(t, ""), areSeparate: areSeparate}
				for _, name := range trioNames {
					s.restart(name)
				}
				test(s)
			})
		})
	}
}

func (s *stores) restart(name string) {
	s.startWith(name, "abc", func(c *Config) { c.Logger = s.log.logger() }, func(c *setup.Config) {
		c.BesideProgram = !s.areSeparate
	})
}

func (s *stores) space(name string) *replicated.Space {
	ctx := testwait.Context(s.t)
	check(s.members[name].host.Control().AwaitUpdates(ctx))
	if !s.areSeparate {
		return must(s.members[name].Open(ctx, "main"))
	}
	space := openAsSocket(ctx, s.members[name])
	s.t.Cleanup(func() { _ = space.Close() })
	return space
}

// open begins to open a member's store. The result waits for the end of that.
func (s *stores) open(name string, store *markStore) func() *markObject {
	config := replicated.DiskConfig{Name: name, Members: trioNames, Streams: s.rig.Streams(name), LogBytes: 8 << 10}
	config.Dir = filepath.Join(s.dir, "store-"+name)
	return s.begin(s.space(name), "private", store, config)
}

// begin calls OpenDiskMachine in the background. The result waits for its end.
func (s *stores) begin(space *replicated.Space, machine string, store *markStore, config replicated.DiskConfig,
) func() *markObject {
	opened := make(chan *markObject, 1)
	go func() {
		m, _ := replicated.OpenDiskMachine(s.t.Context(), space, machine, store, config)
		opened <- m
	}()
	return sync.OnceValue(func() *markObject { return <-opened })
}

// The probes that fail.
const (
	noProbe      = ""
	machineProbe = "machines"
	bothProbes   = "restart machines"
)

// want checks a daemon after the programs have reported. It must list one problem, of a kind, or none.
func (s *stores) want(name, kind, failing string) Status {
	s.t.Helper()
	time.Sleep(2500 * time.Millisecond)
	d := s.members[name]
	status := must(d.Status(s.t.Context()))
	if len(status.Problems) != min(len(kind), 1) || status.Complete == (failing == bothProbes) {
		s.t.Errorf("STATUS: %s has %q and the problems %q; want %q", name, status.Reason, status.Problems, kind)
	}
	code := map[bool]int{false: 200, true: 503}
	h := d.MetricsHandler()
	public := wantAnswer(s.t, h, "", "GET /readyz?data=true", 200, "")
	public += wantAnswer(s.t, h, "", "GET /readyz?data=true&first=false", code[failing == bothProbes], "")
	public += wantAnswer(s.t, h, "", "GET /readyz?machines=true", code[failing != noProbe], "")
	if kind != "" {
		public += wantAnswer(s.t, h, "", "GET /metrics", 200, fmt.Sprintf("disk_machine_problems{kind=%q} 1", kind))
	}
	if strings.Contains(public, "private") {
		s.t.Error("HTTP: an answer without a token has the name of the machine")
	}
	return status
}

// The first start does not wait, and a rolling restart waits from the daemon's start until the end of the transfer.
func TestRestartWaitsForStore(t *testing.T) {
	testlong.Test(t, "a long simulation")
	eachKindOfDaemon(t, func(s *stores) {
		a, b := s.open("a", &markStore{}), s.open("b", &markStore{})
		s.want("a", "waiting", machineProbe)
		s.want("c", "waiting", machineProbe)
		check(s.open("c", &markStore{})().Close())
		for range 20 {
			must(a().Do(s.t.Context(), strings.Repeat("x", 1000)))
		}
		s.want("a", "absent", noProbe)

		s.restart("c")
		s.want("c", "absent", bothProbes)
		store := &markStore{hold: make(chan struct{})}
		c := s.open("c", store)
		s.want("c", "transfer", bothProbes)
		got := s.want("a", "transfer", noProbe).DiskMachines[0].Stores
		if got[0].Index != 20 || got[2].State != "receiving" || got[2].Received == 0 {
			s.t.Errorf("STORES: %+v", got)
		}
		wantAnswer(s.t, s.members["c"].MetricsHandler(), "", "GET /metrics", 200, "store_lag_operations 20\n")
		close(store.hold)
		s.want("c", "", noProbe)

		check(b().Close())
		check(c().Close())
		s.want("a", "redundancy", noProbe)
		for range 8 {
			go func() { _, _ = a().Do(s.t.Context(), strings.Repeat("x", 1500)) }()
		}
		time.Sleep(time.Second)
		s.want("b", "full", bothProbes)
		check(a().Close())
		s.want("a", "redundancy", noProbe)
	})
}

func TestFaultyStoresAreVisible(t *testing.T) {
	testlong.Test(t, "a long simulation")
	eachKindOfDaemon(t, func(s *stores) {
		slow, wrong := &markStore{hold: make(chan struct{})}, &markStore{}
		a, b := s.open("a", wrong), s.open("b", &markStore{})
		c := s.open("c", slow)
		c() // a store that hangs during its opening would also fail the restart probe
		must(a().Do(s.t.Context(), "hang"))
		time.Sleep(10 * time.Second)
		s.want("c", "hung", machineProbe)
		s.want("a", "hung", noProbe)

		close(slow.hold)
		s.want("c", "", noProbe)
		check(b().SetCopies(s.t.Context(), 1))
		check(c().Close())
		wrong.bias = 1
		must(a().Do(s.t.Context(), "x"))
		time.Sleep(3 * time.Second)
		h := s.members["a"].MetricsHandler()
		wantAnswer(s.t, h, "", "GET /metrics", 200, `disk_machine_problems{kind="diverged"} 1`)
		wantAnswer(s.t, h, "", "GET /readyz?machines=true", 503, "")
		problems := must(s.members["a"].Status(s.t.Context())).Problems
		if strings.Count(fmt.Sprint(problems), "deterministic") != 1 {
			s.t.Errorf("STATUS: %q", problems)
		}
	})
}

func TestBackupsWarnOfDiskMachine(t *testing.T) {
	eachKindOfDaemon(t, func(s *stores) {
		ctx, d := s.t.Context(), s.members["a"]
		b, c := s.open("b", &markStore{}), s.open("c", &markStore{})
		must(s.open("a", &markStore{})().Do(ctx, "x"))
		b() // an opening under way would outlast the import and the deletion
		c()
		space := s.space("a")
		must(space.Counter("n").Add(ctx, 1))
		wantWarning := func(err error) {
			s.t.Helper()
			lines := s.log.Take()
			const want = `lacks the state of 1 disk machine (\"private\" in space \"main\")`
			if err != nil || !strings.Contains(lines, want) {
				s.t.Errorf("LOG: %v\n%s", err, lines)
			}
		}
		var file bytes.Buffer
		wantWarning(d.Export(ctx, io.Discard, ExportOptions{Space: "main"}))
		wantError(t, d.Export(ctx, &file, ExportOptions{}), `lacks the state of 1 disk machine ("private"`, "WithoutDiskMachines")
		check(d.Export(ctx, io.Discard, ExportOptions{WithoutDiskMachines: true}))
		if strings.Contains(file.String(), "!store/") {
			s.t.Error("EXPORT: it has the entry of a store")
		}
		check(space.DeleteMachine(ctx, "private"))
		wantWarning(d.Import(ctx, &file, ImportOptions{Exact: true}))
		time.Sleep(2 * time.Second)
		status := must(d.Status(ctx))
		if !status.Complete || !strings.Contains(fmt.Sprint(status.Problems), "have opened it again") {
			s.t.Errorf("STATUS: after an import: %q, %q", status.Reason, status.Problems)
		}
		check(space.DeleteMachine(ctx, "private"))
		if left := s.want("a", "", noProbe).DiskMachines; left != nil {
			s.t.Errorf("STATUS: after the deletion: %+v", left)
		}
	})
}
