// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"time"

	"evensong/internal/admin"
	"evensong/internal/cli"
	"evensong/internal/server/setup"
)

// MaxRing limits the daemons of a temporary ring.
const MaxRing = 16

// Ring is a temporary ring of daemons on loopback. Each has a process of its own, so that its CPU time is known. A
// daemon ends when its input does, so no daemon outlives this process.
type Ring struct {
	// Servers are the addresses for clients, Admin the admin sockets.
	Servers, Admin []string

	dir      string
	children []*child
}

type child struct {
	cmd *exec.Cmd
	in  io.Closer
}

// place is a daemon's configuration in a temporary ring.
type place struct {
	Dir   string   `json:"dir"`
	Ports []uint16 `json:"ports"` // for datagrams, of all daemons
	Index int      `json:"index"`
	// Profile is the folder for a CPU profile. Empty means none.
	Profile string `json:"profile,omitempty"`
}

func (p place) name() string { return fmt.Sprintf("d%d", p.Index+1) }

func (p place) socket() string { return filepath.Join(p.Dir, p.name()) }

// profile is the file for the CPU profile.
func (p place) profile() string {
	if p.Profile == "" {
		return ""
	}
	return filepath.Join(p.Profile, p.name()+".pprof")
}

// ringTime limits the start of a temporary ring.
const ringTime = 30 * time.Second

// StartRing starts n daemons, and waits until they are connected. Each runs a command that calls Daemon. The daemons
// write CPU profiles to the folder profile, unless it is empty.
func StartRing(ctx context.Context, n int, profile string, command func() *exec.Cmd) (*Ring, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, ringTime, fmt.Errorf("the %d temporary daemons did not connect to each other within %v", n, ringTime))
	defer cancel()
	for try := 0; ; try++ {
		r, err := startRing(ctx, n, profile, command)
		if err == nil {
			return r, nil
		}
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if try == 4 || !errors.Is(err, errEnded) { // another program may have taken a free port
			return nil, err
		}
	}
}

var errEnded = errors.New("a temporary daemon has stopped")

func startRing(ctx context.Context, n int, profile string, command func() *exec.Cmd) (*Ring, error) {
	dir, err := os.MkdirTemp("", "evsb") // the paths of sockets are short
	if err != nil {
		return nil, err
	}
	r := &Ring{dir: dir}
	p := place{Dir: dir, Profile: profile}
	if p.Ports, err = setup.FreePorts(n); err != nil {
		r.Close()
		return nil, err
	}
	for p.Index = range n {
		if err := r.start(ctx, p, command()); err != nil {
			r.Close()
			return nil, err
		}
		r.Servers = append(r.Servers, "unix:"+p.socket())
		r.Admin = append(r.Admin, p.socket()+".admin")
	}
	if err := r.await(ctx, n); err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

// start runs one daemon, and waits until it accepts clients.
func (r *Ring) start(ctx context.Context, p place, cmd *exec.Cmd) error {
	in, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	r.children = append(r.children, &child{cmd, in})
	defer context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() })() // the daemon may not answer
	if err := json.NewEncoder(in).Encode(p); err != nil {
		return fmt.Errorf("%w: %w", errEnded, err)
	}
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil || line != ready {
		return fmt.Errorf("%w: %s", errEnded, line)
	}
	return nil
}

// await waits until all daemons are connected.
func (r *Ring) await(ctx context.Context, n int) error {
	for _, at := range r.Admin {
		c := admin.NewClient(at, admin.DialOptions{})
		defer c.Close()
		for {
			s, err := c.Status(ctx)
			if err == nil && s.Ready && s.Daemons == n {
				break
			}
			if cli.Pause(ctx, 10*time.Millisecond) != nil {
				return context.Cause(ctx)
			}
		}
	}
	return nil
}

// Close ends the daemons.
func (r *Ring) Close() {
	var wg sync.WaitGroup
	for _, c := range r.children {
		wg.Go(func() {
			c.in.Close()
			kill := time.AfterFunc(10*time.Second, func() { c.cmd.Process.Kill() })
			_ = c.cmd.Wait() // the exit status does not matter
			kill.Stop()
		})
	}
	wg.Wait()
	os.RemoveAll(r.dir)
}

// ready is the line that a daemon prints when it accepts clients.
const ready = "ready\n"

// Daemon runs one daemon of a temporary ring. It reads its place, prints ready, and ends with its input.
func Daemon(in io.Reader, out io.Writer, log *slog.Logger) error { return runDaemon(in, out, log, 0) }

// runDaemon is Daemon with a token timeout. Zero keeps the default timers.
func runDaemon(in io.Reader, out io.Writer, log *slog.Logger, tokenTimeout time.Duration) error {
	lines := bufio.NewReader(in)
	line, err := lines.ReadBytes('\n')
	if err != nil {
		return err
	}
	var p place
	if err := json.Unmarshal(line, &p); err != nil {
		return err
	}
	if p.Index < 0 || p.Index >= len(p.Ports) {
		return fmt.Errorf("there is no daemon %d", p.Index)
	}
	cluster := filepath.Base(p.Dir) // unique and short
	c := setup.Loopback(cluster, p.Ports, func(i int) string { return place{Index: i}.name() })
	c.Local.Listen, c.Local.UnixSockets = []string{"127.0.0.1:0"}, []string{p.socket()}
	c.Timers.TokenTimeout = tokenTimeout
	stop, err := Profile(p.profile())
	if err != nil {
		return err
	}
	hc, build, err := setup.Assemble(&c, p.Index, log)
	if err != nil {
		return err
	}
	hc.Admin.Socket = p.socket() + ".admin"
	h, err := setup.Start(hc, build)
	if err != nil {
		return err
	}
	if _, err := io.WriteString(out, ready); err == nil {
		_, _ = io.Copy(io.Discard, lines)
	}
	return errors.Join(h.Close(), stop())
}
