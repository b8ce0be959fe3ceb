// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"path/filepath"
	"testing"
	"time"

	"evensong/daemon"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testlong"
)

// pair starts two daemons with the same data. Each has a Unix socket.
func pair(t *testing.T) (sockets []string) {
	t.Helper()
	names := []string{"a", "b"}
	testdaemon.OnSockets(t).StartAll(names, func(c *daemon.Config) {
		c.Voters = names
		c.Unix = []string{filepath.Join(testcluster.ShortDir(t), "s")}
		sockets = append(sockets, c.Unix...)
	})
	return sockets
}

// tie ties an entry, and returns until when the session holds.
func (d *dataClient) tie(o *update.Operation, key string) (until time.Time) {
	d.t.Helper()
	o.Number++
	d.send(frame.AppendNativeUpdate(nil, 1, o.AppendTransact(nil, nil, []update.Write{{Do: update.WriteEphemeral, Kind: update.Map, Object: "m", Key: key}})))
	if a, _ := frame.ParseNativeAnswer(d.next(frame.NativeAnswer)); update.Outcome(a.Outcome) != update.Done {
		d.t.Fatalf("tie %s: %v", key, update.Outcome(a.Outcome))
	}
	return d.keep(o.Client)
}

// keep sends KEEP, and returns until when the session holds.
func (d *dataClient) keep(client update.Registration) time.Time {
	d.t.Helper()
	sent := time.Now()
	d.send(frame.AppendNativeKeep(nil, 5, uint64(client)))
	k, fault := frame.ParseNativeKept(d.next(frame.NativeKept))
	if fault != frame.NativeFine || k.Request != 5 || k.Time == 0 {
		d.t.Fatalf("KEPT %+v, %v", k, fault)
	}
	return sent.Add(time.Duration(k.Time) * time.Millisecond)
}

// deletions follows the map m, and returns the keys that are deleted.
func (d *dataClient) deletions() <-chan string {
	d.send(frame.AppendNativeOpen(nil, &frame.NativeOpenInfo{Copy: 1, Kind: uint8(update.Map), Space: []byte("main"), Object: []byte("m")}))
	d.next(frame.NativeCopy)
	keys := make(chan string, 10)
	go func() {
		defer close(keys)
		for {
			t, body, err := d.frame()
			if err != nil {
				return
			}
			if t != frame.NativeChange {
				continue
			}
			i, _ := frame.ParseNativeChange(body)
			for c := range i.Changes.All() {
				if c.Deleted {
					keys <- string(c.Key)
				}
			}
		}
	}()
	return keys
}

// The entries of a killed program end with its lease. Those of a program that moves to another daemon stay.
func TestSessionsOfRealDaemons(t *testing.T) {
	testlong.Test(t, "30 s for the end of a lease")
	t.Parallel()
	sockets := pair(t)
	killed, moving, watcher := dialData(t, sockets[0], "killed"), dialData(t, sockets[0], "moving"), dialData(t, sockets[1], "watcher")
	watcher.enter(3)
	deleted := watcher.deletions()
	client := moving.enter(1)
	moving.tie(client, "moving")
	until := killed.tie(killed.enter(2), "killed")
	moved := dialData(t, sockets[1], "moving")
	moving.c.Close()
	killed.c.Close() // the system does the same for a program that is killed
	// The last second shows whether the other entry follows.
	for ended := 0; ended < 6; {
		holds := moved.keep(client.Client)
		select {
		case <-time.After(200 * time.Millisecond):
			if ended > 0 {
				ended++
			}
		case key, open := <-deleted:
			now := time.Now()
			switch {
			case !open:
				t.Fatal("the connection of the watcher has ended or timed out")
			case key != "killed":
				t.Fatalf("%q has ended, but the program has moved, and its session holds for %v", key, holds.Sub(now))
			case now.Before(until):
				t.Errorf("the entry of the killed program ends %v before its lease", until.Sub(now))
			}
			ended++
		}
	}
}
