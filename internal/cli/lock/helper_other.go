// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package lock

import "os"

// NeedsStandIn is false: only Linux has helper processes.
func (j *Job) NeedsStandIn() bool { return false }

// StandIn must not be called.
func StandIn() error { panic("lock: no stand-in on this system") }

// Pid returns the process that the user has started.
func Pid() int { return os.Getpid() }

func relayedSignals() <-chan os.Signal { return nil }

// kept is the type of a keeper, which only Linux has.
type kept struct{}

func (j *Job) prepare() (discard func()) { return func() {} }

func (j *Job) launch(_ lease, env []string) (command, error) { return j.startGroup(env) }
