// SPDX-License-Identifier: Apache-2.0

package statedir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"evensong/internal/proto/replica"
)

// A volume has a state directory, which tests start, save and restore.
type volume struct {
	*testing.T
	dir, identity string
}

func newVolume(t *testing.T) volume {
	t.Helper()
	dir := t.TempDir()
	if identityOf(dir) == "" {
		t.Skip("the file system does not keep inodes and times of birth")
	}
	return volume{t, dir, filepath.Join(dir, IdentityFile)}
}

func (v volume) must(err error) {
	v.Helper()
	if err != nil {
		v.Fatal(err)
	}
}

func (v volume) open(wantCopy bool) *Dir {
	v.Helper()
	d, err := Open(Config{Path: v.dir, Repaired: func(name string) { v.Errorf("%s counts as repaired", name) }})
	v.must(err)
	if d.IsCopy() != wantCopy {
		v.Errorf("IsCopy is %v, want %v", d.IsCopy(), wantCopy)
	}
	return d
}

// start returns a running directory and a backup of its file.
func (v volume) start() (d *Dir, backup []byte) {
	v.Helper()
	d = v.open(false)
	d.RenewIdentity(false)
	backup, err := os.ReadFile(v.identity)
	v.must(err)
	return d, backup
}

func (v volume) restore(backup []byte) { v.must(os.WriteFile(v.identity, backup, 0o600)) }

func stop(d *Dir) {
	go d.Run()
	d.Close()
	<-d.Done()
}

func TestCopiesAreNoticed(t *testing.T) {
	for name, restore := range map[string]func(v volume, d *Dir, backup []byte){
		"as a new file": func(v volume, d *Dir, backup []byte) {
			d.Abandon()
			v.must(writeState(v.dir, IdentityFile, backup))
		},
		"in place, after a stop": func(v volume, d *Dir, backup []byte) {
			stop(d)
			v.restore(backup)
		},
		"in place, after a kill and a start": func(v volume, d *Dir, backup []byte) {
			d.Abandon()
			d, _ = v.start()
			d.Abandon()
			v.restore(backup)
		},
		"before the stop": func(v volume, d *Dir, backup []byte) {
			v.must(writeState(v.dir, IdentityFile, backup))
			stop(d)
		},
	} {
		t.Run(name, func(t *testing.T) {
			v := newVolume(t)
			d, backup := v.start()
			restore(v, d, backup)
			v.open(true).Abandon()
		})
	}
}

func TestOwnFilesAreNoCopies(t *testing.T) {
	v := newVolume(t)
	for _, event := range []func(){
		func() {},
		func() { v.must(writeRing(v.dir, 7)) }, // as an earlier release does
		func() { v.must(os.Remove(filepath.Join(v.dir, "lock"))) },
		func() { v.must(os.Chmod(v.identity, 0o640)) },
		func() { v.must(errors.Join(os.Rename(v.dir, v.dir+".moved"), os.Rename(v.dir+".moved", v.dir))) },
		func() { v.must(os.Truncate(v.identity, 25)) },
		func() { v.must(os.Remove(v.identity)) },
	} {
		for _, end := range []func(*Dir){stop, (*Dir).Abandon} {
			d, _ := v.start()
			end(d)
			event()
		}
	}
	v.open(false).Abandon()
}

func TestDoubtIsStoredBeforeIdentity(t *testing.T) {
	v := newVolume(t)
	d, backup := v.start()
	stop(d)
	v.restore(backup)
	jumped, obstacle := replica.RingNumbers{Highest: 70, Jump: 70}, filepath.Join(v.dir, JumpFile)

	d = v.open(true)
	v.must(os.Mkdir(obstacle, 0o700))
	d.RestoreRing(jumped)
	d.RenewIdentity(true)
	stop(d)
	v.must(os.Remove(obstacle))

	d = v.open(true)
	d.RestoreRing(jumped)
	d.RenewIdentity(true)
	stop(d)

	d = v.open(false)
	defer d.Abandon()
	if d.RingNumbers() != jumped || !d.WasCopy() {
		t.Errorf("the directory has %+v, and WasCopy is %v", d.RingNumbers(), d.WasCopy())
	}
}

func TestNewerIdentityStopsStart(t *testing.T) {
	dir := t.TempDir()
	err := writeState(dir, IdentityFile, []byte("evensong identity 2 another form\n"))
	if err == nil {
		_, err = Open(Config{Path: dir})
	}
	if !errors.Is(err, errNewer) {
		t.Errorf("open: %v", err)
	}
}
