// SPDX-License-Identifier: Apache-2.0

package node

import (
	"time"

	"evensong/internal/proto/access"
	"evensong/internal/proto/update"
)

// A shared update goes into the order as one message if its operations need no decision of their own. Otherwise the
// node handles them as if the client had sent them one by one.

// staysWhole reports whether a shared update for a space can be one message.
func (m *Machine) staysWhole(c *conn, space []byte) bool {
	allowed, _ := c.session.May(access.Change, space)
	isPlain := !m.isGuarded(c, access.Change, space) && !m.needsName(c, space)
	return allowed && isPlain && !m.replica.LacksRoom()
}

// splitUpdate handles each operation of a shared update.
func (m *Machine) splitUpdate(now time.Duration, c *conn, encoded []byte, fx *Effects) {
	for operation := range update.Split(nil, encoded) {
		if c.closing { // too many rejects can end the session
			return
		}
		m.update(now, c, operation, fx)
	}
}
