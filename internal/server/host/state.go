// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"log/slog"
	"path/filepath"
	"time"

	"evensong/internal/proto/membership"
	"evensong/internal/proto/replica"
	"evensong/internal/server/disk"
	"evensong/internal/server/statedir"
)

// openState opens the files of the state directory.
func (c *core) openState() (err error) {
	c.stateDir, err = statedir.Open(statedir.Config{
		Path: c.cfg.StateDir, Stats: &c.stats.StateDir, Slack: c.cfg.Slack,
		Stored: c.postStored, Repaired: c.noteRepairedFile, VotersFailed: c.noteVotersError,
	})
	if err != nil {
		return err
	}
	if c.stateDir.IsNew() {
		c.cfg.Logger.Warn("state directory created; if this daemon has run before, check the path",
			"path", c.cfg.StateDir)
	}
	if err := c.openData(); err != nil {
		c.stateDir.Abandon()
		return err
	}
	c.repairState()
	return nil
}

// repairState logs the open notices, and repairs the files "ring" and "id".
func (c *core) repairState() {
	for _, n := range c.stateDir.Copies().Notices() {
		c.logNotice(n)
	}
	c.repairRing()
	if c.disk != nil && c.disk.newID {
		c.noteRepairedFile(statedir.IDFile)
	}
}

// repairRing replaces a ring number that is lost, or that may be outdated because the files are copies.
func (c *core) repairRing() {
	lastTerm := uint64(0)
	if c.disk != nil && c.disk.stored != nil && membership.CheckStoredRing(c.disk.stored.LastTerm.Seq) == nil {
		lastTerm = c.disk.stored.LastTerm.Seq
	}
	isUnread := c.needs != 0 // the log is too large to read, but it has a term
	if isUnread {
		lastTerm = 1
	}
	stored := c.stateDir.RingNumbers()
	n := stored
	if c.stateDir.IsCopy() {
		n = n.Distrusted()
	}
	n = n.Repaired(lastTerm, time.Now().Unix())
	n.Highest, n.Jump = min(n.Highest, membership.MaxStoredRing), min(n.Jump, membership.MaxStoredRing)
	if isUnread && n.Jump != stored.Jump { // the log's term may exceed this jump
		n.Jump = replica.UnknownJump
	}
	c.stateDir.RestoreRing(n)
	c.isCopy = lastTerm != 0 && (c.stateDir.IsCopy() || c.stateDir.WasCopy() && lastTerm <= stored.Jump)
	const effect = "Until it has caught up from a quorum, its vote counts only if all voters are connected; if one is " +
		"absent, start it"
	switch {
	case c.isCopy:
		c.cfg.Logger.Warn("the files of the state directory are copies, as after a restore from a backup or a move to "+
			"another disk, so the daemon may lack updates. "+effect, slog.String("path", c.cfg.StateDir))
		c.reportCopyInMemory()
	case lastTerm != 0 && lastTerm <= n.Jump:
		c.cfg.Logger.Warn("the daemon has lost its ring number. "+effect, c.statePath(statedir.RingFile))
	}
	c.stateDir.RenewIdentity(c.isCopy)
}

// reportCopyInMemory reports a possible loss for data in memory. Such a daemon empties its files before it meets the
// other voters, so it cannot wait for their confirmation.
func (c *core) reportCopyInMemory() {
	if c.disk == nil || c.cfg.DataOnDisk || !c.stateDir.IsCopy() {
		return
	}
	path, _, err := c.stateDir.Copies().Keep(disk.RestoredCopy, time.Now())
	if err != nil {
		c.cfg.Logger.Warn("cannot write to the state directory; only this log reports that its files are copies",
			"reason", err.Error())
		return
	}
	c.logNotice(disk.RestoredCopy.Notice(path))
}

func (c *core) logNotice(n disk.Notice) {
	c.cfg.Logger.LogAttrs(context.Background(), slog.LevelWarn, noticeLine, c.noticeAttrs(n)...)
}

// storedVoters returns the voters of the state directory, or zero if their file is unreadable.
func (c *core) storedVoters() membership.KnownVoters {
	known, err := statedir.ReadVoters(c.cfg.StateDir)
	if err != nil {
		c.cfg.Logger.Warn("ignoring the stored addresses of the voters; the daemon learns them again from its peers",
			c.statePath(statedir.VotersFile), slog.String("reason", err.Error()))
	}
	return known
}

// postStored passes the result of a write to the machine. It runs outside the loop, as the next two functions do.
func (c *core) postStored(id uint64, err error) {
	c.postInput(func(c *core) { c.m.HandleStored(c.now, id, err, &c.fx) })
}

func (c *core) noteRepairedFile(name string) {
	c.stats.DataRepairs.Add(1)
	c.notes.put(slog.LevelWarn, "a file of the state directory was damaged, missing or too old. The daemon has "+
		"repaired it; check the disk", c.statePath(name))
}

func (c *core) noteVotersError(err error) {
	c.notes.put(slog.LevelWarn, "cannot store the addresses of the voters; after a restart, the daemon may find "+
		"only its configured peers. Check the disk",
		c.statePath(statedir.VotersFile), slog.String("reason", err.Error()))
}

// statePath returns the log attribute for a file of the state directory.
func (c *core) statePath(name string) slog.Attr {
	return slog.String("path", filepath.Join(c.cfg.StateDir, name))
}
