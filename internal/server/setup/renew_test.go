// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/server/config"
	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testtext"
)

// All watched files share these rules: a refused content is tried at each tick, and only a new reason is reported.
func TestWatchRetriesUntilInForce(t *testing.T) {
	path := filepath.Join(t.TempDir(), "tls.crt")
	var outcome error
	attempts := 0
	w := fileWatch{apply: func(_ context.Context, w *fileWatch) (string, error) {
		if !w.isDue(path) {
			return "", nil
		}
		attempts++
		return "", outcome
	}}
	for i, step := range []struct {
		content, failure    string
		attempts            int
		isLogged, isRefused bool
	}{
		{"a", "", 0, false, false}, // the content has not settled
		{"a", "too many open files", 1, true, true},
		{"a", "too many open files", 2, false, true},
		{"a", "current time 12:00:01 is before 12:00:05", 3, true, true},
		{"a", "current time 12:00:02 is before 12:00:05", 4, false, true},
		{"a", "", 5, false, false},
		{"a", "", 5, false, false},
		{"b", "", 5, false, false},
		{"b", "too many open files", 6, true, true},
		{"a", "", 6, false, true},
		{"a", "", 7, false, false}, // the previous files have returned
	} {
		testtext.WriteFile(t, path, step.content)
		outcome = nil
		if step.failure != "" {
			outcome = errors.New(step.failure)
		}
		_, err := w.poll(t.Context())
		if attempts != step.attempts || (err != nil) != step.isLogged || (w.refusal.Reason != "") != step.isRefused {
			t.Fatalf("step %d: %d attempts, logged %v, refusal %+v; want %+v", i, attempts, err, w.refusal, step)
		}
	}
}

// Neither the watch of the files nor a reload replaces a valid certificate by one that is not valid now.
func TestValidCertificateStays(t *testing.T) {
	t.Chdir(t.TempDir())
	synctest.Test(t, func(t *testing.T) {
		ca := testcert.New(t)
		deliver := func(name, file string, begin, end time.Duration) {
			ca.Sign(func(c *x509.Certificate) {
				c.DNSNames = []string{name}
				c.NotBefore = time.Now().Add(begin)
				c.NotAfter = time.Now().Add(end)
			}).Files(t, ".", file)
		}
		readAt := func(file string) func() config.Config {
			return readFile(t, fmt.Sprintf(
				"Spread_Segment unicast { a 10.0.0.1 }; TLSCertificate = %s.crt; TLSKey = %[1]s.key", file))
		}
		deliver("first", "tls", -time.Hour, time.Hour)
		read := readAt("tls")
		d := newSite(t).start("a", "10.0.0.1", func() config.Config { return read() })
		inUse := func() string {
			synctest.Wait()
			d.reloading.Lock()
			defer d.reloading.Unlock()
			return d.parts.certificate.Text
		}
		want := func(when, name, reason string) {
			t.Helper()
			time.Sleep(3 * renewalPause)
			report, err := d.Reload(t.Context())
			time.Sleep(3 * renewalPause)
			text := inUse()
			got := fmt.Sprint(report.Changed, *d.control.RefusedFiles.Load())
			if err != nil || !strings.Contains(text, name) || (reason != "" && strings.Count(got, reason) != 2) {
				t.Fatalf("%s: the daemon has the %s: %s, %v", when, text, got, err)
			}
		}
		deliver("expired", "tls", -time.Hour, -time.Minute)
		want("an expired one", "first", "expired at")
		deliver("early", "tls", 20*time.Second, time.Minute)
		want("an early one", "first", "begins at")
		time.Sleep(20 * time.Second)
		if text := inUse(); !strings.Contains(text, "early") {
			t.Fatalf("after the beginning, the daemon has the %s", text)
		}

		deliver("elsewhere", "other", time.Hour, 2*time.Hour)
		read = readAt("other")
		if _, err := d.Reload(t.Context()); err == nil || !strings.Contains(err.Error(), "begins at") {
			t.Errorf("a reload with other files: %v", err)
		}
		time.Sleep(time.Minute)
		want("after the end of the old one", "elsewhere", "")
	})
}
