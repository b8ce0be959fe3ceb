// SPDX-License-Identifier: Apache-2.0

//go:build !unix

package lock

import (
	"io"
	"os"
	"syscall"
)

// forwarded returns the signals that go to the command.
func forwarded() []os.Signal { return []os.Signal{os.Interrupt} }

// attributes returns none: there are no process groups.
func attributes(io.Reader, io.Writer) (a *syscall.SysProcAttr, back func()) { return nil, func() {} }

// send ends the command. The console sends Ctrl-C to the command itself.
func send(p *os.Process, sig os.Signal) {
	if sig != os.Interrupt {
		_ = p.Kill() // it may have ended already
	}
}

func remains(*os.Process) bool { return false }

// guard does nothing.
type guard struct{}

func newGuard() guard           { return guard{} }
func (guard) watch(*os.Process) {}
func (guard) end()              {}
