// SPDX-License-Identifier: Apache-2.0

package host

import (
	"cmp"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"evensong/internal/server/wal"
	"evensong/internal/shared/errno"
)

// A daemon that starts with damaged files copies the data from the others. A running daemon has the data in memory. So
// it reads its files again from time to time, and replaces damaged ones before it needs them.

const (
	// checkPause is the pause between two checks of smallFiles. It grows in proportion for larger ones: 11 minutes for
	// 512 MiB. An orderly stop checks only small files.
	checkPause = 10 * time.Second
	smallFiles = 8 << 20
	// checkRate bounds the bytes per second that a check reads after the first smallFiles.
	checkRate = 16 << 20
)

// DataDamage returns why the replicated data on the disk of this daemon is damaged. It is empty if the data is not, or
// is repaired.
func (h *Host) DataDamage() string {
	if d := h.core.disk; d != nil {
		if why := d.damage.Load(); why != nil {
			return *why
		}
	}
	return ""
}

// noteDamage logs what the start has found, and keeps damaged files.
func (d *dataDisk) noteDamage() {
	why, log, path := d.log.Damage(), d.core.cfg.Logger, filepath.Join(d.state, dataDir)
	d.unsound = why != nil
	if why == nil {
		return
	}
	if !errors.Is(why, wal.ErrDamaged) {
		log.Warn("the log of the replicated data has lost its end, as after a loss of power. If there are other voters, the daemon compares it with their logs",
			slog.String("path", path), slog.String("reason", why.Error()))
		return
	}
	d.damage.Store(new(why.Error()))
	log.Error("the replicated data on disk is damaged. The daemon serves groups, and votes again when it has a whole "+
		"copy; check the disk, and see \"evensong status\"",
		slog.String("path", path), slog.String("reason", why.Error()))
	d.needsBackup = true
	d.backUpDamaged() // after an error, the first write tries again
}

// backUpDamaged makes the copy of the files that were damaged at the start.
func (d *dataDisk) backUpDamaged() error {
	if !d.needsBackup {
		return nil
	}
	path, fresh, err := d.core.store.copies.keep(damagedCopy, time.Now())
	if fresh {
		d.core.cfg.Logger.Info("the daemon keeps a copy of the damaged files; you can remove it when the daemon has "+
			"copied the data from other daemons", slog.String("path", path))
	}
	d.needsBackup = err != nil
	return err
}

const wholeLine = "the replicated data on disk is whole again"

// countRepair ends the damage after a whole change, and reports whether there was any.
func (d *dataDisk) countRepair() bool {
	if d.damage.Swap(nil) == nil {
		return false
	}
	d.core.stats.DataRepairs.Add(1)
	d.core.history.repair(wholeLine)
	return true
}

// watchFiles checks the files of the state directory until the daemon stops.
func (d *dataDisk) watchFiles() {
	for {
		small := cmp.Or(d.core.cfg.checkPause, checkPause)
		if !d.sleep(max(small, time.Duration(float64(small)*float64(d.log.Bytes())/smallFiles))) {
			return
		}
		d.core.store.put(storeJob{Check: true})
		d.checkID()
		if d.damage.Load() != nil {
			continue
		}
		read := 0
		err := d.log.Check(func(name string) (io.ReadCloser, error) {
			f, err := d.openFile(name)
			return pacedFile{f, d, &read}, err
		})
		if d.isDamaged(err) {
			d.inLoop(func() { d.rewrite = true })
		} else if err != nil && !errors.Is(err, os.ErrClosed) {
			d.postLog(slog.LevelWarn, "cannot read the replicated data on disk, so the next start would fail; check "+
				"the permissions", slog.String("reason", err.Error()))
		}
	}
}

// sleep reports whether a time has passed before the daemon stops.
func (d *dataDisk) sleep(span time.Duration) bool {
	select {
	case <-d.closing:
		return false
	case <-time.After(span):
		return true
	}
}

// isDamaged reports whether a check has found damage, and logs it.
func (d *dataDisk) isDamaged(err error) bool {
	if !errors.Is(err, wal.ErrDamaged) && !errno.Is(err, syscall.EIO) {
		return false
	}
	if d.damage.Swap(new(err.Error())) == nil {
		d.core.history.damage(err.Error())
		d.core.cfg.Logger.Error("the replicated data on disk is damaged. The daemon writes it again from memory; check the disk",
			slog.String("path", filepath.Join(d.state, dataDir)), slog.String("reason", err.Error()))
	}
	return true
}

func (d *dataDisk) checkID() {
	id, _, err := storedID(d.state)
	if err == nil && id != d.id && writeState(d.state, idFile, encodeID(d.id)) == nil {
		d.core.store.repaired(idFile)
	}
}

// openFile opens a file of the data, so that reads come from the disk.
func (d *dataDisk) openFile(name string) (io.ReadCloser, error) {
	f, err := os.Open(filepath.Join(d.state, dataDir, name))
	if err != nil {
		return nil, err
	}
	dropCache(f)
	return f, nil
}

// pacedFile is read at checkRate.
type pacedFile struct {
	io.ReadCloser
	disk *dataDisk
	read *int // bytes of this check
}

func (f pacedFile) Read(b []byte) (int, error) {
	if *f.read > smallFiles && !f.disk.sleep(time.Duration(len(b))*time.Second/checkRate) {
		return 0, os.ErrClosed
	}
	n, err := f.ReadCloser.Read(b)
	*f.read += n
	return n, err
}
