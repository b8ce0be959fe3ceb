// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"log/slog"
	"path/filepath"
	"time"

	"evensong/internal/proto/membership"
	"evensong/internal/proto/replica"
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
		c.cfg.Logger.LogAttrs(context.Background(), slog.LevelWarn, noticeLine, c.noticeAttrs(n)...)
	}
	c.repairRing()
	if c.disk != nil && c.disk.newID {
		c.noteRepairedFile(statedir.IDFile)
	}
}

// repairRing replaces a lost ring number.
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
	n := stored.Repaired(lastTerm, time.Now().Unix())
	n.Highest, n.Jump = min(n.Highest, membership.MaxStoredRing), min(n.Jump, membership.MaxStoredRing)
	if isUnread && n.Jump != stored.Jump { // the log's term may exceed this jump
		n.Jump = replica.UnknownJump
	}
	c.stateDir.RestoreRing(n)
	if lastTerm != 0 && lastTerm <= n.Jump {
		c.cfg.Logger.Warn("the daemon has lost its ring number. Until it has caught up from a quorum, its vote counts "+
			"only if all voters are connected; if one is absent, start it", c.statePath(statedir.RingFile))
	}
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
	c.mail.post(func() {
		c.m.HandleStored(c.now, id, err, &c.fx)
		c.perform()
	})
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
