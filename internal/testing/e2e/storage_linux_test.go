// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"os"
	"testing"
	"time"

	"evensong/client"
)

// TestStateDirectoryGone: the state directory of d1 is missing while d2 restarts. Then d1 can join no configuration, so
// it disconnects its clients and refuses new ones. When the directory is back, it serves them again without help.
func TestStateDirectoryGone(t *testing.T) {
	t.Parallel()
	enabled(t)
	c := newCluster(t, 2)
	a, b := c.daemons[0], c.daemons[1]
	a.start()
	b.start()
	ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
	defer cancel()
	here := a.dial(ctx)
	defer here.Close()
	// Renamed, not removed: d1 may write a file there while os.RemoveAll empties the directory.
	if err := os.Rename(a.path(".state"), a.path(".gone")); err != nil {
		t.Fatal(err)
	}
	restarts := time.NewTicker(2 * time.Second) // each uses up the ring numbers that d1 has stored ahead
	defer restarts.Stop()
	lost := make(chan error, 1)
	go func() {
		for {
			if _, err := here.Next(ctx); err != nil {
				lost <- err
				return
			}
		}
	}()
	for waits := true; waits; {
		select {
		case <-lost:
			waits = false
		case <-restarts.C:
			b.kill()
			b.start()
		}
	}
	if ctx.Err() != nil {
		t.Fatal("the client of d1 was not told that its daemon is cut off")
	}
	if conn, err := client.Dial(ctx, "unix:"+a.socket()); err == nil {
		conn.Close()
		t.Error("d1 takes a new client")
	}
	if err := os.Mkdir(a.path(".state"), 0o700); err != nil {
		t.Fatal(err)
	}
	again := a.dial(ctx)
	defer again.Close()
	if err := again.Join(ctx, room); err != nil {
		t.Fatal(err)
	}
	if ev, err := again.Next(ctx); err != nil {
		t.Errorf("d1 with a state directory: %v, %v", ev, err)
	}
	c.alive()
}
