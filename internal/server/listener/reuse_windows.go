// SPDX-License-Identifier: Apache-2.0

package listener

import "syscall"

// noReuse does nothing: on this system listeners never bind an address in use.
func noReuse(_, _ string, _ syscall.RawConn) error { return nil }
