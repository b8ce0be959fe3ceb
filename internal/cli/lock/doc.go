// SPDX-License-Identifier: Apache-2.0

// Package lock is the logic of "evensong lock" and "evensong elect": it runs a command while this program holds a lock,
// or leads.
//
// On Linux, three processes of this program stand above the command. Each starts the next one.
//
//	stand-in  The shell waits for this process. It relays signals, and stops and ends as the command would.
//	holder    It holds the lock, also while Ctrl-Z has stopped the stand-in and the command.
//	keeper    It is the parent of the command, and adopts its orphans. It ends them all when the holder says so, when
//	          the holder dies, or when the lease ends.
//
// The command stays in the process group of the stand-in, so the terminal treats it like any other command. The keeper
// leaves the session, so no signal to that group stops or kills it. If the keeper dies, the holder ends the processes.
// The keeper has another executable, so it survives SIGKILL to all processes with that of this program. It starts
// before the wait for the lock, and runs the command on the holder's order.
//
// Other systems cannot adopt orphans, and Linux without /proc cannot list them. There, one process runs the command in
// a process group of its own, and ends that group.
package lock
