// SPDX-License-Identifier: Apache-2.0

package operation

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"evensong/internal/testing/testetcd/cluster"
	"evensong/internal/testing/testetcd/outside"
)

// The probe is the healthy client of a mix. It has its own process, because the test's process runs tens of thousands
// of goroutines. Waiting for their scheduler and garbage collector would add seconds to the daemon's latency.

// probeVariable makes the test binary run as the probe. Its value is the daemon's URL.
const probeVariable = "EVENSONG_MIX_PROBE"

func TestMain(m *testing.M) {
	url := os.Getenv(probeVariable)
	if url == "" {
		cluster.Main(m)
		return
	}
	err := runProbe(url)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// latencies are the probe's results. The latency of an event begins before its put.
type latencies struct{ Reads, Events []time.Duration }

// startProbe returns once the probe is connected. finish waits until ctx ends or the probe fails.
func (m *mix) startProbe() (finish func(ctx context.Context) (latencies, error)) {
	self, err := os.Executable()
	outside.Check(m.t, err)
	var stderr strings.Builder
	cmd := exec.CommandContext(m.alive, self)
	cmd.Env = append(os.Environ(), probeVariable+"="+m.d.URL)
	cmd.Stderr = &stderr
	stdin, err := cmd.StdinPipe()
	outside.Check(m.t, err)
	stdout, err := cmd.StdoutPipe()
	outside.Check(m.t, err)
	outside.Check(m.t, cmd.Start())
	_, _ = stdout.Read(make([]byte, 1)) // finish reports a failed start
	return func(ctx context.Context) (measured latencies, err error) {
		context.AfterFunc(ctx, func() { _ = stdin.Close() })
		decodeErr := json.NewDecoder(stdout).Decode(&measured)
		err = cmp.Or(cmd.Wait(), decodeErr)
		if err != nil {
			return measured, fmt.Errorf("the healthy client: %w: %s", err, &stderr)
		}
		return measured, nil
	}
}

type probe struct {
	etcd *clientv3.Client
	fail context.CancelCauseFunc

	mu      sync.Mutex
	reads   []time.Duration
	began   map[int64]time.Time // puts, by revision
	arrived map[int64]time.Time // their events
}

// runProbe prints a newline when it is connected, and the latencies after its input has ended. It begins a read and a
// put every 20 ms, so a pause counts for all calls that it delays.
func runProbe(url string) error {
	etcd, err := clientv3.New(clientv3.Config{Endpoints: []string{url}, Logger: zap.NewNop()})
	if err != nil {
		return err
	}
	defer etcd.Close()
	ctx, fail := context.WithCancelCause(context.Background())
	defer fail(nil)
	p := &probe{etcd: etcd, fail: fail, began: map[int64]time.Time{}, arrived: map[int64]time.Time{}}
	changes := etcd.Watch(ctx, "/healthy", clientv3.WithCreatedNotify())
	<-changes
	go p.watch(changes)
	fmt.Println()

	calling, stop := context.WithCancel(ctx)
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		stop()
	}()
	var calls sync.WaitGroup
	for ; calling.Err() == nil; time.Sleep(20 * time.Millisecond) {
		start := time.Now()
		calls.Go(func() { p.readAndPut(ctx, start) })
	}
	calls.Wait()
	time.Sleep(5 * time.Second) // for the last events
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return p.printLatencies()
}

func (p *probe) watch(changes clientv3.WatchChan) {
	for change := range changes {
		if change.Err() != nil {
			p.fail(fmt.Errorf("watch: %w", change.Err()))
		}
		p.mu.Lock()
		for _, e := range change.Events {
			p.arrived[e.Kv.ModRevision] = time.Now()
		}
		p.mu.Unlock()
	}
}

func (p *probe) readAndPut(ctx context.Context, start time.Time) {
	ctx, cancel := context.WithDeadline(ctx, start.Add(20*time.Second))
	defer cancel()
	_, getErr := p.etcd.Get(ctx, "/healthy")
	readAt := time.Now()
	put, putErr := p.etcd.Put(ctx, "/healthy", "1")
	err := cmp.Or(getErr, putErr)
	if err != nil {
		p.fail(err)
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reads = append(p.reads, readAt.Sub(start))
	p.began[put.Header.Revision] = readAt
}

func (p *probe) printLatencies() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	measured := latencies{Reads: p.reads}
	for revision, start := range p.began {
		at, hasArrived := p.arrived[revision]
		if !hasArrived {
			return fmt.Errorf("the watcher has missed revision %d; it has %d of %d",
				revision, len(p.arrived), len(p.began))
		}
		measured.Events = append(measured.Events, at.Sub(start))
	}
	return json.NewEncoder(os.Stdout).Encode(measured)
}
