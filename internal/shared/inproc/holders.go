// SPDX-License-Identifier: Apache-2.0

package inproc

import (
	"maps"
	"slices"
	"sync"
)

// A program can also reach its embedded daemon through a socket. Not all sockets tell the daemon the process of a
// client. So the spaces of the process register here while they hold or await a lock.

// Name identifies a daemon. If two daemons of one process have the same name, each also waits for the holders of the
// other.
type Name struct{ Cluster, Daemon string }

var holders struct {
	sync.Mutex
	all map[*func() Name]bool
}

// Hold registers a holder until release is called. at returns the daemon that the holder uses at that moment.
func Hold(at func() Name) (release func()) {
	holders.Lock()
	defer holders.Unlock()
	if holders.all == nil {
		holders.all = map[*func() Name]bool{}
	}
	holders.all[&at] = true
	return func() {
		holders.Lock()
		defer holders.Unlock()
		delete(holders.all, &at)
	}
}

// HasHolders reports whether a holder in this process uses a daemon.
func HasHolders(daemon Name) bool {
	holders.Lock()
	all := slices.Collect(maps.Keys(holders.all))
	holders.Unlock() // the functions take the locks of their spaces
	return slices.ContainsFunc(all, func(at *func() Name) bool { return (*at)() == daemon })
}
