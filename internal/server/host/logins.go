// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"sync"

	"evensong/internal/proto/node"
	"evensong/internal/server/password"
)

// logins has the password checks of sessions. Each runs in a goroutine, and a session has at most one.
type logins struct {
	checker *password.Checker
	cancels map[uint64]context.CancelFunc // by session; belongs to the loop
	running sync.WaitGroup
}

// Passwords returns the checker for the passwords of all ports.
func (h *Host) Passwords() *password.Checker { return h.core.logins.checker }

// checkLogin starts a check, and posts its verdict to the loop.
func (c *core) checkLogin(l node.Login) {
	ctx, cancel := context.WithCancel(context.Background())
	c.logins.cancels[l.Session] = cancel
	c.logins.running.Go(func() {
		right, err := c.logins.checker.Check(ctx, l.From, l.User, l.Hash, l.Password)
		c.postInput(func(c *core) {
			c.logins.cancel(l.Session)
			c.node.HandleLogin(c.now, l.Session, right, err, &c.fx)
		})
	})
}

// cancel drops the check of a session, if it has one.
func (ls *logins) cancel(session uint64) {
	if cancel := ls.cancels[session]; cancel != nil {
		cancel()
		delete(ls.cancels, session)
	}
}

// close drops all checks after the end of the loop, and waits for their goroutines.
func (ls *logins) close() {
	for session := range ls.cancels {
		ls.cancel(session)
	}
	ls.running.Wait()
}
