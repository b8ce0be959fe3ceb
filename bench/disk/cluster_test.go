// SPDX-License-Identifier: Apache-2.0

//go:build bars

package disk

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testport"
)

const (
	mib = 1 << 20
	// patience bounds each wait. It suffices for a transfer of 4 GiB on a busy machine.
	patience = 30 * time.Minute
)

var names = []string{"a", "b", "c"}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A cluster has three processes of an example.
type cluster struct {
	t       *testing.T
	dir     string
	line    []string // the program and its flags
	env     []string
	ports   [3]int // for the ring; the next port is for HTTP
	running [3]*testcluster.Process
}

// newCluster builds an example, whose variables begin with a prefix. It starts no member.
func newCluster(t *testing.T, example, prefix string, flags ...string) *cluster {
	c := &cluster{t: t, dir: testcluster.ShortDir(t)}
	c.line = append([]string{filepath.Join(c.dir, example)}, flags...)
	must(t, testcluster.Finish(exec.Command("go", "build", "-C", "../../examples/"+example, "-o", c.line[0])))
	var members []string
	for i, name := range names {
		c.ports[i] = testport.Reserve(t)
		members = append(members, fmt.Sprintf("%s=127.0.0.1:%d", name, c.ports[i]))
	}
	c.env = []string{
		prefix + "_MEMBERS=" + strings.Join(members, ","), prefix + "_KEY=" + strings.Repeat("0123456789abcdef", 4),
		"EVENSONG_RUNTIME_DIR=" + c.path("run"),
	}
	t.Cleanup(func() {
		for i, p := range c.running {
			p.Kill()
			if t.Failed() {
				t.Logf("the log of %s ends with:\n%s", names[i], p.Tail())
			}
			must(t, os.WriteFile(filepath.Join(t.ArtifactDir(), names[i]+".log"), []byte(p.Output()), 0o600))
		}
	})
	return c
}

func (c *cluster) path(name string) string { return filepath.Join(c.dir, name) }

func (c *cluster) command(line ...string) *exec.Cmd {
	cmd := testcluster.Command(line, c.env...)
	cmd.Dir = c.dir
	return cmd
}

// start starts the members that do not run.
func (c *cluster) start() {
	for i, name := range names {
		if c.running[i].Running() {
			continue
		}
		cmd := c.command(c.line...)
		cmd.Args = append(cmd.Args[:len(c.line):len(c.line)], name, strconv.Itoa(c.ports[i]+1))
		var err error
		c.running[i], err = testcluster.Start(cmd, c.path(name+".log"))
		must(c.t, err)
	}
}

// kill sends SIGKILL to some members at once, and waits for their ends.
func (c *cluster) kill(members ...int) {
	for _, i := range members {
		if !c.running[i].Running() {
			c.t.Fatalf("%s has ended by itself", names[i])
		}
		must(c.t, c.running[i].Signal(os.Kill))
	}
	for _, i := range members {
		<-c.running[i].Ended
	}
}

var web = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64}, Timeout: patience}

// call sends a request with a body in JSON, and decodes the answer unless result is nil.
func (c *cluster) call(member int, request string, body, result any) error {
	method, path, _ := strings.Cut(request, " ")
	text, err := json.Marshal(body)
	if err != nil {
		return err
	}
	url := fmt.Sprintf("http://127.0.0.1:%d%s", c.ports[member]+1, path)
	r, err := http.NewRequest(method, url, bytes.NewReader(text))
	if err != nil {
		return err
	}
	response, err := web.Do(r)
	if err != nil {
		return err
	}
	text, err = io.ReadAll(response.Body)
	err = cmp.Or(err, response.Body.Close())
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s at %s: %s: %s", request, names[member], response.Status, text)
	}
	if err != nil || result == nil {
		return err
	}
	return json.Unmarshal(text, result)
}

// until repeats an attempt until it succeeds.
func until(t *testing.T, attempt func() error) {
	t.Helper()
	deadline := time.Now().Add(patience)
	for err := attempt(); err != nil; err = attempt() {
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// awaitReady waits until each member answers a request, and passes the probe for rolling restarts.
func (c *cluster) awaitReady(request string, body any) {
	c.t.Helper()
	const probe = "GET /evensong/readyz?data=true&first=false&machines=true"
	for i := range names {
		until(c.t, func() error { return c.call(i, request, body, nil) })
		until(c.t, func() error { return c.call(i, probe, nil, nil) })
	}
}

// transfers counts the snapshots that the members have begun to receive, in all their runs.
func (c *cluster) transfers() (n int) {
	for _, p := range c.running {
		n += strings.Count(p.Output(), "a store begins to receive a snapshot")
	}
	return n
}

// checkPeaks compares the peak RSS of the running processes with a bar.
func (c *cluster) checkPeaks(phase string, bar int) {
	c.t.Helper()
	var peaks []int
	for i, p := range c.running {
		status, err := p.Status()
		must(c.t, err)
		peaks = append(peaks, status["VmHWM"]/mib)
		if status["VmHWM"] > bar {
			c.t.Errorf("%s: the peak RSS of %s exceeds %d MiB", phase, names[i], bar/mib)
		}
	}
	c.t.Logf("%s: peak RSS of %v MiB", phase, peaks)
}

// cpuTime returns the sum of the CPU times of some running processes.
func cpuTime(t *testing.T, processes []*testcluster.Process) (sum time.Duration) {
	for _, p := range processes {
		var used unix.Timespec
		must(t, unix.ClockGettime(int32(^p.PID()<<3|2), &used)) // the clock of clock_getcpuclockid(3)
		sum += time.Duration(used.Nano())
	}
	return sum
}

// share makes concurrent callers perform the calls 0 to n-1. It returns the first error.
func share(callers, n int, call func(i int) error) error {
	var next atomic.Int64
	var failure atomic.Pointer[error]
	var work sync.WaitGroup
	for range callers {
		work.Go(func() {
			for i := int(next.Add(1)) - 1; i < n && failure.Load() == nil; i = int(next.Add(1)) - 1 {
				err := call(i)
				if err != nil {
					failure.CompareAndSwap(nil, &err)
				}
			}
		})
	}
	work.Wait()
	if failure.Load() == nil {
		return nil
	}
	return *failure.Load()
}
