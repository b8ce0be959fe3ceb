// SPDX-License-Identifier: Apache-2.0

package testwire

import (
	"bufio"
	"context"
	"math/rand/v2"
	"testing/synctest"
	"time"

	"evensong/internal/proto/frame"
	"evensong/internal/proto/node"
	"evensong/internal/proto/update"
	"evensong/internal/server/config"
)

// Submit lets the first daemon submit an update, as if it were its own.
func (c *Cluster) Submit(encoded []byte) {
	c.t.Helper()
	c.inLoop(c.Daemons[0], func(m *node.Machine, now time.Duration, fx *node.Effects) { m.Update(now, encoded, fx) })
}

// Forget ends the registration of a client, as the daemons do when it has been idle for long.
func (c *Cluster) Forget(client update.Registration) { c.Submit(update.AppendLeave(nil, client)) }

// SetLimit sets DataLimit.
func (c *Cluster) SetLimit(bytes int64) {
	c.t.Helper()
	for _, d := range c.Daemons {
		d.settings.Data.Limit = bytes
		c.reload(d)
	}
}

// SetRules replaces the access rules of the first daemon. Clients get no DATA frame, so that only their retries can
// notice a new right.
func (c *Cluster) SetRules(text string) {
	c.t.Helper()
	rules, err := config.ParseRules("rules", []byte(text), false)
	c.Check(err)
	synctest.Wait()
	filter := c.Filter
	c.Set(func() {
		c.counts = Counts{}
		c.Filter = func(f Frame) []Frame {
			if f.Type == frame.NativeData {
				return nil
			}
			return []Frame{f}
		}
	})
	c.Daemons[0].settings.Access = &config.Access{Rules: rules, RulesFile: "rules"}
	c.reload(c.Daemons[0])
	c.Set(func() { c.Filter = filter })
}

// SetRights is SetRules for the rights to read and to change all spaces.
func (c *Cluster) SetRights(reads, changes bool) {
	c.t.Helper()
	verb := map[bool]string{true: "allow", false: "deny"}
	c.SetRules(verb[reads] + " read\n" + verb[changes] + " change\n")
}

func (c *Cluster) reload(d *Daemon) {
	c.t.Helper()
	_, err := d.server.Reload(context.Background())
	c.Check(err)
	synctest.Wait()
}

// Size returns the size of all data at the first daemon, once all goroutines wait.
func (c *Cluster) Size() (bytes int) {
	synctest.Wait()
	c.inLoop(c.Daemons[0], func(m *node.Machine, _ time.Duration, _ *node.Effects) { bytes = m.DataUsage().Bytes })
	return bytes
}

// Len returns the number of entries of a map or a log.
func (c *Cluster) Len(object string) int { return len(c.Entries(object)) }

// Entries returns the entries of a map or a log by their keys. It reads the first daemon, past all faults of the wires.
func (c *Cluster) Entries(object string) map[string]frame.NativeEntry {
	c.t.Helper()
	conn, err := c.Daemons[0].server.Connect(context.Background())
	c.Check(err)
	defer conn.Close()
	send := func(b []byte) {
		_, err := conn.Write(b)
		c.Check(err)
	}
	hello := frame.NativeHello{Capabilities: []string{frame.NativeCapData}}
	send(frame.AppendNativeChoice(hello.Append(nil), "NULL"))
	open := frame.NativeOpenInfo{Copy: 1, Kind: uint8(update.Map), Space: []byte(Space), Object: []byte(object)}
	entries := map[string]frame.NativeEntry{}
	for f := range c.frames(bufio.NewReader(conn)) {
		switch f.Type {
		case frame.NativeWelcome:
			send(frame.AppendNativeRead(nil, 1))
		case frame.NativeReady:
			send(frame.AppendNativeOpen(nil, &open))
		case frame.NativeReject:
			if r, _ := frame.ParseNativeReject(f.Body); open.Kind == uint8(update.Log) {
				c.t.Fatalf("read %q: %s", object, r.Sentence)
			}
			open.Kind = uint8(update.Log)
			send(frame.AppendNativeOpen(nil, &open))
		case frame.NativeCopy:
			part, _ := frame.ParseNativeCopy(f.Body)
			for e := range part.Entries.All() {
				entries[string(e.Key)] = e
			}
			if part.Flags&frame.NativeCopyLast != 0 {
				return entries
			}
			send(frame.AppendNativeMore(nil, open.Copy))
		}
	}
	c.t.Fatalf("read %q: the daemon has closed the connection", object)
	return nil
}

// Disturb lets sessions end, and daemons lag, drop updates, repeat old ones and forget programs. The result ends these
// faults.
func (c *Cluster) Disturb(seed uint64) (stop func()) {
	r := rand.New(rand.NewPCG(seed, 100))
	stopping, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			select {
			case <-stopping:
				return
			case <-time.After(time.Duration(r.IntN(300)) * time.Millisecond):
				c.disturbOnce(r)
			}
		}
	}()
	return func() {
		close(stopping)
		<-stopped
		c.awaitCommits()
	}
}

func (c *Cluster) disturbOnce(r *rand.Rand) {
	i, length := r.IntN(len(c.Daemons)), time.Duration(r.IntN(100))*time.Millisecond
	var old []byte
	c.Set(func() {
		if n := r.Int(); len(c.updates) > 0 {
			old = c.updates[n%len(c.updates)]
		}
	})
	switch r.IntN(7) {
	case 0, 1:
		c.Cut(i)
	case 2: // a daemon lags, and its clients may lose the late results
		c.Lag(i, true)
		time.Sleep(length)
		if r.IntN(2) == 0 {
			c.Cut(i)
		}
		c.Lag(i, false)
	case 3: // a change of the membership drops updates
		c.Change(func() { c.Outage = true })
		time.Sleep(length)
		c.Change(func() { c.Outage = false })
	case 4: // an update of a daemon that has failed arrives late
		if old != nil {
			c.Submit(old)
		}
	case 5:
		if u, _ := update.Inspect(old); u.Client != 0 {
			c.Forget(u.Client)
		}
	case 6: // the others may continue without the daemon, which then catches up
		c.Isolate(i, true)
		time.Sleep(5 * length)
		c.Isolate(i, false)
	}
}
