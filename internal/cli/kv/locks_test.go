// SPDX-License-Identifier: Apache-2.0

package kv

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/cli"
	"evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/update"
)

// The list shows each state of a lock, and a break says what it has done.
func TestLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t)
		s := NewSession(f, cli.Options{})
		f.enter(update.WriteEphemeral, "main", fmt.Sprint("lock:report/Z@", time.Now().Unix()-90), `"db1 process 7"`)
		f.enter(update.WriteEphemeral, "main", "lock:report/A", `"db2 process 8"`)
		f.enter(update.WriteRestore, "main", "lock:backup/note@1", `"paused"`)
		f.enter(update.WriteEphemeral, "shop", "lead:cron/OLD", `"\u001b[2J"`)
		f.enter(update.WriteRestore, "shop", "lead:cron/note", "\xff")
		f.enter(update.WriteEphemeral, "shop", "split:work/A", `1`)
		var out strings.Builder
		want := func(err error, text string) {
			t.Helper()
			if err != nil || out.String() != text+"\n" {
				t.Errorf("%v\n%swant\n%s", err, &out, text)
			}
			out.Reset()
		}
		ctx, o := t.Context(), Output{Writer: &out}
		want(s.Locks(ctx, "", o), `SPACE  KIND      NAME    HOLDER         HOST  AGE    WAITERS  STATE
main   lock      backup  paused         -     -      0        blocked by a permanent entry; --break deletes it
main   lock      report  db1 process 7  db1   1m30s  1        held
shop   election  cron    "\x1b[2J"      -     -      1        held; a permanent entry will block it`)
		want(s.Break(ctx, "main", "lock:backup", o), `deleted the permanent entry note@1 (paused); the lock "backup" passes on now`)
		const none = `no program has the lock "backup" in the space "main"`
		if err := s.Break(ctx, "main", "lock:backup", o); err == nil || err.Error() != none {
			t.Error(err)
		}
		want(s.Locks(ctx, "main", Output{Writer: &out, JSON: true}), `[{"space":"main","kind":"lock","name":"report",`+
			`"state":"held","holder":{"key":"Z@946684710","version":3,"value":"db1 process 7","host":"db1",`+
			`"asked":"1999-12-31T23:58:30Z"},"waiters":[{"key":"A","version":4,"value":"db2 process 8","host":"db2"}]}]`)
		want(s.Break(ctx, "main", "lock:report", o), `took the lock "report" from db1 process 7; it passes on in about 4s`)
		want(s.Break(ctx, "main", "lock:report", o),
			`the lock "report" was already taken from db1 process 7; it passes on in about 4s`)
		want(s.Locks(ctx, "main", o), `SPACE  KIND  NAME    HOLDER         HOST  AGE  WAITERS  STATE
main   lock  report  db1 process 7  db1   -    1        broken; passes on in 4s`)
	})
}

// A Python program can have a lock with an empty name.
func TestLockWithEmptyName(t *testing.T) {
	f := newFake(t)
	s := NewSession(f, cli.Options{})
	f.enter(update.WriteEphemeral, "main", "lock:/A", `"py"`)
	var out strings.Builder
	err := s.Locks(t.Context(), "", Output{Writer: &out})
	if err == nil {
		err = s.Break(t.Context(), "main", "lock:", Output{Writer: &out})
	}
	got := strings.Join(strings.Fields(out.String()), " ")
	if err != nil || !strings.Contains(got, `main lock "" py`) || !strings.Contains(got, `took the lock "" from py`) {
		t.Errorf("%v: %s", err, got)
	}
}

// The default names of Go and Python programs have their host.
func TestHostOfHolder(t *testing.T) {
	const goKey, pythonKey = "QX4ZPB7HJ2M5TKWD3NRLYC6VAE", "0f3a9c417be2d8650f3a9c417be2d865"
	for _, row := range []struct{ key, name, want string }{
		{goKey + "@1", "db1 process 7", "db1"},
		{goKey + "@1", "worker 3", ""},
		{pythonKey + "@1", "db1.example.org 4711", "db1.example.org"},
		{pythonKey, "db1 7", "db1"}, // of 0.1.0
		{pythonKey + "@1", "nightly report 7", ""},
	} {
		e := datajson.Entry{Key: row.key, Value: fmt.Appendf(nil, "%q", row.name)}
		if got := newEntrant(e).Host; got != row.want {
			t.Errorf("%+v: the host is %q", row, got)
		}
	}
}

// Only a terminal shows the time that a key has left: scripts get the output that they know.
func TestTimeLeft(t *testing.T) {
	f := newFake(t)
	s := NewSession(f, cli.Options{})
	x, err := ParseTransaction("main", []string{"put --ttl 1m30s m/a x", "put m/b y"})
	if err == nil {
		err = s.Transact(t.Context(), x, Output{})
	}
	if err != nil {
		t.Fatal(err)
	}
	for terminal, want := range map[bool]string{
		false: "x KEY VERSION VALUE a V x b V y",
		true:  "x time to live: 1m30s KEY VERSION TTL VALUE a V 1m30s x b V - y",
	} {
		var out strings.Builder
		o := Output{Writer: &out, Notes: &out, Terminal: terminal}
		err := s.Do(t.Context(), datajson.Request{Do: datajson.DoGet, Map: "m", Key: "a"}, o)
		if err == nil {
			_, err = s.List(t.Context(), "main", "m", "", o)
		}
		got := strings.Join(strings.Fields(out.String()), " ")
		if err != nil || got != strings.ReplaceAll(want, " V ", fmt.Sprintf(" %d ", f.s.At())) {
			t.Errorf("%v: %q, want %q", err, got, want)
		}
	}
}

// In new data, the first program in line does not run yet.
func TestLocksInNewData(t *testing.T) {
	f := newFake(t)
	f.enter(update.WriteEphemeral, "main", "lock:report/A", `"db1 process 7"`)
	f.s.Apply(data.AppendLockWait(nil))
	for isJSON, want := range map[bool]string{
		false: "held; starts after the wait for new data\n",
		true:  `"state":"held","lock_wait":true,`,
	} {
		var out strings.Builder
		err := NewSession(f, cli.Options{}).Locks(t.Context(), "main", Output{Writer: &out, JSON: isJSON})
		if err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("%v: %s", err, &out)
		}
	}
}
