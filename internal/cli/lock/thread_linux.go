// SPDX-License-Identifier: Apache-2.0

package lock

import "syscall"

// endWithThread makes the system end the command with this program. Otherwise the command would continue without the
// lock.
func endWithThread(a *syscall.SysProcAttr) { a.Pdeathsig = syscall.SIGKILL }
