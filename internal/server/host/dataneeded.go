// SPDX-License-Identifier: Apache-2.0

package host

import (
	"log/slog"
	"time"
)

const (
	neededTime = 30 * time.Second // longest wait for other daemons to copy the data
	neededPoll = 50 * time.Millisecond
)

// dataNeeded reports whether the daemon must stay, because other voters still copy the replicated data that it has only
// in memory. Then it calls leave again, until neededTime is over.
func (c *core) dataNeeded() bool {
	if c.disk != nil || !c.node.Replica().Needed() {
		return false
	}
	if c.lastNeed == 0 {
		c.lastNeed = c.now + neededTime
		c.note(slog.LevelInfo, "the daemon will stop when other daemons have copied its replicated data", slog.Duration("within", neededTime))
	}
	if c.now >= c.lastNeed {
		return false
	}
	if !c.needed {
		c.needed = true
		time.AfterFunc(neededPoll, func() {
			c.mail.post(func() {
				c.needed = false
				c.leave()
			})
		})
	}
	return true
}
