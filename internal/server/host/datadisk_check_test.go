// SPDX-License-Identifier: Apache-2.0

package host

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/proto/node"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
	"evensong/internal/server/disk"
	"evensong/internal/server/goruntime"
	"evensong/internal/server/statedir"
	"evensong/internal/server/wal"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testwait"
)

// run starts the daemon.
func (k *keeper) run(durability string) {
	k.t.Helper()
	if err := k.start(durability); err != nil {
		k.t.Fatal(err)
	}
	h := k.host
	k.t.Cleanup(func() { h.Close() })
}

func (k *keeper) crash() {
	k.host.Stop()
	<-k.host.done
	<-k.host.core.stateDir.Done() // on a busy machine, the last write can outlast the host
}

// filled returns a running daemon with three records of updates in its log.
func filled(t *testing.T, durability string, pause time.Duration) (k *keeper, committed update.Position) {
	k = &keeper{t: t, dir: t.TempDir(), pause: pause}
	k.run(durability)
	for range 3 {
		k.confirmed()
	}
	return k, k.confirmed()
}

// confirmed makes an update, and returns the position after it when it has committed.
func (k *keeper) confirmed() (committed update.Position) {
	k.t.Helper()
	k.n++
	return k.commit(update.AppendLeave(nil, update.Registration(k.n)))
}

func (k *keeper) commit(encoded []byte) (committed update.Position) {
	k.t.Helper()
	k.await("updates", func(s *api.DataState) bool { return s.Commits })
	var before update.Position
	do(k.t, k.host, func() { before = k.node.Replica().Len() })
	k.submit(encoded)
	testwait.Until(k.t, func() bool {
		var length update.Position
		do(k.t, k.host, func() { committed, length = k.node.Replica().Committed(), k.node.Replica().Len() })
		return committed > before && committed == length
	}, "a commit\n", &k.log)
	return committed
}

func (k *keeper) files(pattern string) []string {
	files, _ := filepath.Glob(filepath.Join(k.dir, pattern))
	return files
}

// edit changes the last file that matches a pattern; a nil result removes it.
func (k *keeper) edit(pattern string, f func([]byte) []byte) {
	k.t.Helper()
	select {
	case <-k.host.done:
		<-k.host.core.disk.done // a stop does not wait until the log has removed its filler
	default:
	}
	files := k.files(pattern)
	path := files[len(files)-1]
	b, err := os.ReadFile(path)
	if b = f(b); err == nil && b == nil {
		err = os.Remove(path)
	} else if err == nil {
		err = os.WriteFile(path, b, 0o600)
	}
	if err != nil {
		k.t.Fatal(err)
	}
}

func flipped(b []byte) []byte   { b[len(b)-3] ^= 1; return b }
func shortened(b []byte) []byte { return b[:len(b)-3] }
func removed([]byte) []byte     { return nil }

func (k *keeper) logged(want string, n int) {
	k.t.Helper()
	want = strings.ReplaceAll(want, `\`, `\\`) // the log quotes the paths of Windows
	testwait.Until(k.t, func() bool { return strings.Count(k.log.String(), want) == n }, n, " times ", want, "\n", &k.log)
}

// stored returns the length of the log on disk, which must be Sound.
func (k *keeper) stored() update.Position {
	k.t.Helper()
	mem, err := wal.Read(wal.Folder(filepath.Join(k.dir, disk.DataDir)))
	if err != nil || mem != nil && mem.Health != replica.Sound {
		k.t.Fatalf("the disk has %+v, %v", mem, err)
	}
	return replica.New(replica.Config{}, mem).Len()
}

// TestDamagedData: the only voter starts with damaged data. It stays so through restarts, and begins no empty data.
// It keeps its files aside once, and is whole again when an operator has chosen its data.
func TestDamagedData(t *testing.T) {
	for _, durability := range []string{"disk", "memory"} {
		t.Run(durability, func(t *testing.T) {
			k, _ := filled(t, durability, 0)
			k.host.Close()
			k.edit("data/log-*", flipped)
			for i := range copiesKept + 1 {
				k.run(durability)
				k.await("the advice", func(s *api.DataState) bool { return strings.Contains(s.Reason, "evensong data recover") })
				if why := k.host.DataDamage(); !strings.Contains(why, "log-0") || k.status().Commits {
					t.Fatalf("start %d: the damage is %q", i, why)
				}
				if i == 0 {
					k.recorded("start", "start", "damage")
				}
				if i%2 == 0 {
					k.crash()
				}
				k.host.Close()
			}
			k.logged("The daemon serves groups", copiesKept+1)
			k.run(durability)
			from := map[string]string{"disk": "a", "memory": ""}[durability] // in memory, the only record is damaged
			testwait.Until(t, func() (ok bool) {
				k.input(func(m *node.Machine, now time.Duration, fx *Effects) {
					ok = m.RecoverData(now, from, fx) == nil
				})
				return ok
			}, "the recovery")
			k.confirmed()
			k.logged(wholeLine, 1)
			if why, n := k.host.DataDamage(), k.host.Stats().DataRepairs.Load(); why != "" || n != 1 {
				t.Errorf("the damage is %q after %d repairs", why, n)
			}
			k.crash()
			if n := k.stored(); (n > 0) != (durability == "disk") || len(k.files("data.damaged-*/log-*")) != 1 {
				t.Errorf("%d entries on disk, and the files %v", n, k.files("*/*"))
			}
		})
	}
}

// TestUnconfirmedTail: the only voter goes on without a torn record, and says so until an operator acknowledges it.
func TestUnconfirmedTail(t *testing.T) {
	for _, durability := range []string{"disk", "memory"} {
		t.Run(durability, func(t *testing.T) {
			k, _ := filled(t, "disk", 0)
			k.crash()
			k.edit("data/log-*", shortened)
			for starts := 1; starts <= 2; starts++ {
				k.run(durability)
				k.confirmed()
				k.logged(noticeLine, starts)
				k.logged("evensong data dropped --dir "+k.dir+". ", starts)
				k.logged("evensong data dropped --dir "+filepath.Join(k.dir, "data."), starts)
				list := k.host.DataNotices()
				if len(list) != 1 || time.Since(list[0].Time) > time.Hour || !strings.Contains(list[0].Text, "incomplete record") {
					t.Fatalf("the notices are %+v", list)
				}
				testwait.Until(t, func() bool { // Windows refuses to open a file while another link to it is removed
					dropped, err := wal.ReadDropped(wal.Folder(list[0].Path))
					if err == nil && len(dropped) != 1 {
						t.Errorf("the copy has %v", dropped)
					}
					return err == nil
				}, "a readable copy")
				if starts == 2 {
					if ended, err := k.host.AcknowledgeData(); len(ended) != 1 || err != nil || len(k.host.DataNotices()) > 0 {
						t.Errorf("acknowledged %v, %v", ended, err)
					}
				}
				k.host.Close()
			}
			k.run(durability)
			k.recorded("start", "start", "loss", "start", "loss", "start")
			if len(k.host.DataNotices()) > 0 || len(k.files("data.unconfirmed-*")) != 1 {
				t.Errorf("the notices are %v, the files %v", k.host.DataNotices(), k.files("*"))
			}
		})
	}
}

// TestRepairFromMemory: a running daemon notices the damage of each file, in the background or when it stops.
func TestRepairFromMemory(t *testing.T) {
	testlong.Test(t, "large data")
	for _, pattern := range []string{"data/log-*", "data/bounds", statedir.RingFile, statedir.IDFile} {
		for _, harm := range []func([]byte) []byte{flipped, shortened, removed} {
			k, committed := filled(t, "disk", time.Hour)
			id, _, _ := statedir.ReadID(k.dir)
			k.edit(pattern, harm)
			k.host.Close()
			k.pause = time.Millisecond
			if n := k.host.Stats().DataRepairs.Load(); n != 1 || k.stored() < committed {
				t.Errorf("%s: %d repairs at the stop\n%s", pattern, n, &k.log)
			}

			k.run("disk")
			committed = k.confirmed()
			k.edit(pattern, harm)
			testwait.Until(t, func() bool { return k.host.Stats().DataRepairs.Load() > 0 }, "the repair of ", pattern)
			k.crash()
			now, _, _ := statedir.ReadID(k.dir)
			if seq, _ := statedir.ReadRing(k.dir); k.stored() < committed || now != id || seq == 0 {
				t.Errorf("%s is not repaired\n%s", pattern, &k.log)
			}
		}
	}
}

// TestRepairOfLostDirectory: the directory of the data is removed under a running daemon.
func TestRepairOfLostDirectory(t *testing.T) {
	k, committed := filled(t, "disk", time.Millisecond)
	if err := os.Rename(filepath.Join(k.dir, disk.DataDir), filepath.Join(k.dir, "away")); err != nil {
		t.Fatal(err)
	}
	k.logged(wholeLine, 1)
	k.recorded("start", "damage", "repair")
	k.crash()
	if n := k.stored(); n < committed {
		t.Errorf("%d of %d entries are on disk", n, committed)
	}
}

// TestRingAndIDRepaired: the log tells the ID, and the least ring number.
func TestRingAndIDRepaired(t *testing.T) {
	older := func([]byte) []byte { return ringFileWith(t, 1) }
	k, _ := filled(t, "disk", 0)
	id, _, _ := statedir.ReadID(k.dir)
	for _, c := range []struct {
		name string
		harm func([]byte) []byte
	}{
		{statedir.IDFile, flipped}, {statedir.IDFile, removed},
		{statedir.RingFile, shortened}, {statedir.RingFile, removed}, {statedir.RingFile, older},
	} {
		k.host.Close()
		before, _ := wal.Read(wal.Folder(filepath.Join(k.dir, disk.DataDir)))
		k.edit(c.name, c.harm)
		k.run("disk")
		k.confirmed()
		after, _ := wal.Read(wal.Folder(filepath.Join(k.dir, disk.DataDir)))
		now, _, _ := statedir.ReadID(k.dir)
		if now != id || after.Epoch != before.Epoch || after.LastTerm.Seq <= before.LastTerm.Seq || k.host.Stats().DataRepairs.Load() != 1 {
			t.Fatalf("%s: ID %x, then %x; ring %v, then %v\n%s", c.name, id, now, before.LastTerm, after.LastTerm, &k.log)
		}
	}
}

const lostNumberLine = "has lost its ring number"

// TestLostRingNumberIsNotReused: the daemon has joined rings that its log does not show, and then loses their number.
func TestLostRingNumberIsNotReused(t *testing.T) {
	const joined = 50_000
	for _, harm := range []func([]byte) []byte{shortened, removed} {
		k, _ := filled(t, "disk", 0)
		k.host.Close()
		k.edit(statedir.RingFile, func([]byte) []byte { return harm(ringFileWith(t, joined)) })
		k.run("disk")
		k.confirmed()
		k.host.Close()
		after, err := wal.Read(wal.Folder(filepath.Join(k.dir, disk.DataDir)))
		if err != nil {
			t.Fatal(err)
		}
		if after.LastTerm.Seq <= joined {
			t.Errorf("the term %v follows the ring %d", after.LastTerm, joined)
		}
		k.run("disk")
		k.confirmed()
		if strings.Count(k.log.String(), lostNumberLine) != 1 || len(k.host.core.stateDir.Copies().Notices()) != 0 {
			t.Errorf("the single voter must doubt once, and report no loss:\n%s", &k.log)
		}
	}
}

// TestRingNumberLostBesideUnreadLog: a daemon that lacks the memory for its log must not hide the loss from its next
// start, by storing the numbers of new rings.
func TestRingNumberLostBesideUnreadLog(t *testing.T) {
	const joined = 50_000
	for _, harm := range []func([]byte) []byte{shortened, removed} {
		k, _ := filled(t, "disk", 0)
		k.host.Close()
		k.edit(statedir.RingFile, func([]byte) []byte { return harm(ringFileWith(t, joined)) })
		k.memory = goruntime.Memory{Bytes: 1}
		k.run("disk")
		k.host.Close()
		if k.host.core.disk != nil {
			t.Fatal("the daemon has read its log")
		}
		stored, err := statedir.ReadRing(k.dir)
		if err != nil || stored <= joined {
			t.Errorf("the number %d follows the ring %d: %v", stored, joined, err)
		}
		k.memory = goruntime.Memory{}
		k.run("disk")
		k.logged(lostNumberLine, 2)
	}
}

// TestForbiddenFiles: a file that the daemon may not read stops the start, and is not called damaged.
func TestForbiddenFiles(t *testing.T) {
	k := &keeper{t: t, dir: t.TempDir(), editDisk: func(c *disk.Config) { c.Files = forbidden{c.Files} }}
	err := k.start("disk")
	if err == nil || strings.Contains(err.Error(), "damaged") || !strings.Contains(err.Error(), "to the user of the daemon") {
		t.Error(err)
	}
}

// TestThreeAnswers: for each kind of file, a start tells apart a file that it cannot read, a damaged one and a newer
// one. It changes no file that is unreadable or newer.
func TestThreeAnswers(t *testing.T) {
	digit := func(b []byte) []byte { b[bytes.IndexByte(b, '1')] ^= 2; return b }
	newer := func(b []byte) []byte { return append(b[:bytes.IndexByte(b, '1')], "2 "+strings.Repeat("new", 40)...) }
	for _, pattern := range []string{statedir.RingFile, statedir.IDFile, "data/log-*", "data/snapshot-*"} {
		for answer, change := range map[string]func([]byte) []byte{"cannot read": removed, "damaged": digit, "newer": newer} {
			k := &keeper{t: t, dir: t.TempDir(), dataLog: 1}
			k.run("disk")
			testwait.Until(t, func() bool {
				k.confirmed()
				mem, _ := wal.Read(wal.Folder(filepath.Join(k.dir, disk.DataDir)))
				return mem != nil && mem.Health == replica.Sound && replica.New(replica.Config{}, mem).Snapshot() != nil
			}, "a snapshot")
			k.host.Close()
			var path string
			for _, path = range k.files(pattern) { // all, because the log may not need the last snapshot
				k.edit(strings.TrimPrefix(path, k.dir), change)
				if answer == "cannot read" {
					os.Mkdir(path, 0o700) // even root cannot read it as a file
				}
			}
			before, _ := os.ReadFile(path)
			err := k.start("disk")
			said := fmt.Sprint(err)
			if err == nil {
				k.host.Close()
				said = k.log.String()
			} else if after, _ := os.ReadFile(path); !bytes.Equal(after, before) {
				t.Errorf("%s, %s: the start has changed the file", pattern, answer)
			}
			said = strings.ReplaceAll(said, k.dir, "")
			if answer == "newer" && !strings.Contains(said, "newer release; use that release") {
				t.Errorf("%s: no advice in %s", pattern, said)
			}
			for _, word := range []string{"cannot read", "damaged", "newer"} {
				if strings.Contains(said, word) != (word == answer) || (err == nil) != (answer == "damaged") {
					t.Errorf("%s, %s: %s", pattern, answer, said)
					break
				}
			}
		}
	}
}

type forbidden struct{ wal.Dir }

func (forbidden) Read(string) ([]byte, error) { return nil, fs.ErrPermission }
