// SPDX-License-Identifier: Apache-2.0

package logging

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/server/config"
)

// stuckPipe is a pipe whose reader may hang.
type stuckPipe struct {
	turn chan struct{} // holds a value while the pipe accepts lines
	got  bytes.Buffer
}

func (p *stuckPipe) Write(b []byte) (int, error) {
	<-p.turn
	defer func() { p.turn <- struct{}{} }()
	return p.got.Write(b)
}

// TestStuckLog: a goroutine that logs into a pipe without a reader waits once, for a moment. Lines are kept up to a
// bound. When the log works again, it has the number of lost lines.
func TestStuckLog(t *testing.T) {
	for name, cfg := range map[string]config.Log{"JSON": {}, "text": {TimeStamp: true}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				pipe := &stuckPipe{turn: make(chan struct{}, 1)}
				l, err := Open(cfg, "tower", pipe)
				if err != nil {
					t.Fatal(err)
				}
				log := l.Logger()
				begin := time.Now()
				const lines = 2000
				for i := range lines {
					log.Info("ready", "n", i, "text", strings.Repeat("x", 1000))
				}
				if waited := time.Since(begin); waited > patience {
					t.Errorf("waited for %v", waited)
				}
				if _ = l.Close(); time.Since(begin) > patience+farewell {
					t.Errorf("the end took %v", time.Since(begin))
				}
				pipe.turn <- struct{}{}
				synctest.Wait()
				log.Info("ready", "again", true)
				out := pipe.got.String()
				kept := strings.Count(out, "xxx\"")
				if name == "text" {
					kept = strings.Count(out, "text=xxx")
				}
				if kept < 900 || kept > 1100 {
					t.Errorf("%d lines kept", kept)
				}
				for _, want := range []string{"log lines lost", Status, "again"} {
					if strings.Count(out, want) != 1 {
						t.Errorf("%q is there %d times", want, strings.Count(out, want))
					}
				}
				if n := l.Lost(); n != uint64(lines-kept) {
					t.Errorf("%d lines counted as lost, and %d are", n, lines-kept)
				}
				lost := slog.Int("lines", lines-kept)
				if want := map[string]string{"JSON": `"lines":`, "text": "lines="}[name] + lost.Value.String(); !strings.Contains(out, want) {
					t.Errorf("no %s in %s", want, out[len(out)-500:])
				}
			})
		})
	}
}
