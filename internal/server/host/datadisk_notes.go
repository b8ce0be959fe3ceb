// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"log/slog"
	"strconv"

	"evensong/internal/admin/api"
	"evensong/internal/proto/advice"
	"evensong/internal/server/disk"
	"evensong/internal/server/wal"
)

// This file tells operators of damaged files, and of copies of old data. The goroutines of the disk only queue their
// lines, because the handler of the log may be a program's slow code.

const (
	noticeLine = "acknowledged updates of the replicated data may be lost. The daemon keeps a copy of its old data"
	wholeLine  = "the replicated data on disk is whole again"
)

// DataDamage returns why the replicated data on the disk of this daemon is damaged. It is empty if the data is not, or
// is repaired.
func (h *Host) DataDamage() string {
	if h.core.disk == nil {
		return ""
	}
	return h.core.disk.files.Damage()
}

// DataNotices returns the open notices, the oldest first. It does not wait for the disk.
func (h *Host) DataNotices() []disk.Notice {
	if h.core.stateDir == nil {
		return nil
	}
	return h.core.stateDir.Copies().Notices()
}

// AcknowledgeData ends the open notices, and returns those that it has ended. Their copies stay until later ones take
// their place. It waits for the disk, so the loop must not call it.
func (h *Host) AcknowledgeData() ([]disk.Notice, error) {
	if h.core.stateDir == nil {
		return nil, nil
	}
	return h.core.stateDir.Copies().Acknowledge()
}

// noteFound logs the doubt or damage that the start has found.
func (d *dataDisk) noteFound() {
	if d.files.Log().Killed() {
		d.core.cfg.Logger.Info("the last daemon was killed while it wrote replicated data; no acknowledged update is lost",
			slog.String("path", d.path()))
	}
	why := d.files.Log().Damage()
	if why == nil {
		return
	}
	log := d.core.cfg.Logger.With(slog.String("path", d.path()), slog.String("reason", why.Error()))
	if errors.Is(why, wal.ErrDamaged) {
		log.Error("the replicated data on disk is damaged. The daemon serves groups, and votes again when it has a " +
			"whole copy; check the disk, and see " + strconv.Quote(advice.Status.For(d.core.cfg.Reader)))
		return
	}
	log.Warn("the log of the replicated data has lost its end, as after a loss of power. If there are other voters, " +
		"the daemon compares it with their logs")
}

// noteDamage reports damage that a check has found.
func (d *dataDisk) noteDamage(why error) {
	d.core.history.damage(why.Error())
	d.core.notes.put(slog.LevelError, "the replicated data on disk is damaged. The daemon writes it again from memory; "+
		"check the disk", slog.String("path", d.path()), slog.String("reason", why.Error()))
}

// noteRepair reports the end of damage.
func (d *dataDisk) noteRepair() {
	d.core.stats.DataRepairs.Add(1)
	d.core.history.repair(wholeLine)
	d.core.notes.put(slog.LevelInfo, wholeLine)
}

// noteCopy reports a new copy of the files.
func (d *dataDisk) noteCopy(kind disk.CopyKind, path string) {
	if kind == disk.DamagedCopy {
		d.core.notes.put(slog.LevelInfo, "the daemon keeps a copy of the damaged files; you can remove it when the "+
			"daemon has copied the data from other daemons", slog.String("path", path))
		return
	}
	notice := kind.Notice(path)
	d.postLog(slog.LevelWarn, noticeLine, d.core.noticeAttrs(notice)...)
	d.core.history.loss(notice)
	d.core.postInput(d.tellNotices)
}

func (c *core) noticeAttrs(n disk.Notice) []slog.Attr {
	return []slog.Attr{slog.String("path", n.Path), slog.String("reason", n.Text),
		slog.String("next", api.NoticeAdvice(c.cfg.Reader, n.Path))}
}

// tellNotices lets the other daemons know whether this one has open notices. It belongs to the loop.
func (d *dataDisk) tellNotices(c *core) {
	c.node.HandleDataNotice(c.now, len(c.stateDir.Copies().Notices()) > 0, &c.fx)
}

// postLog lets the loop log a line, which limits repetitions. The line is lost after the end of the loop. So the lines
// that the last write can cause use notes.put.
func (d *dataDisk) postLog(level slog.Level, text string, attrs ...slog.Attr) {
	d.core.mail.post(func() { d.core.note(level, text, attrs...) })
}
