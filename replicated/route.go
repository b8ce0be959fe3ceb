// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"slices"
	"strings"
	"time"

	"evensong/client"
)

const (
	// forgetTime is how long a majority must have worked without a daemon until the space forgets its addresses. A
	// daemon that is cut off reports the loss of all others, and the space needs just their addresses then.
	forgetTime = 10 * time.Second
	// maxFormer bounds such addresses. The oldest ones go first.
	maxFormer = 256
)

// route has the addresses of the daemons. The mutex of the space guards it.
type route struct {
	given   []string
	fixed   bool      // the space uses only its embedded daemon
	learned []string  // from the last list of a daemon
	former  []string  // from earlier lists, the newest first
	listed  time.Time // when the last list came
	here    string    // of the present or last session

	cluster string        // name of the cluster that has announced the learned addresses
	offered []client.Peer // the last list of the present daemon, which may belong to another cluster
}

// enter forgets the addresses of the previous cluster if the name has changed.
func (r *route) enter(cluster string) {
	if cluster != r.cluster {
		r.cluster = cluster
		r.learned = nil
		r.former = nil
	}
}

// learn takes the present daemon's list. A cluster with another name must first show that it has the space's data. The
// caller holds the lock.
func (s *Space) learn(list []client.Peer) {
	s.route.offered = list
	if s.cluster == s.route.cluster {
		s.route.learn(list)
	}
}

// learn takes a daemon's list of the other daemons.
func (r *route) learn(list []client.Peer) {
	if r.fixed {
		return
	}
	scheme := "evensong://"
	if strings.HasPrefix(r.here, "evensongs://") {
		scheme = "evensongs://" // never continue without TLS
	}
	learned := []string{r.here}
	var further []string // they come last, so that a silent daemon delays the next daemon only once
	for _, p := range list {
		for i, a := range p.Addresses {
			if i == 0 {
				learned = append(learned, scheme+a)
			} else {
				further = append(further, scheme+a)
			}
		}
	}
	learned = append(learned, further...)
	former := slices.DeleteFunc(slices.Concat(r.learned, r.former), func(a string) bool { return slices.Contains(learned, a) })
	r.learned, r.former, r.listed = learned, former[:min(len(former), maxFormer)], time.Now()
}

// forgetAddresses drops the addresses of daemons that have left long ago. Call it before the list or the status
// changes. The caller holds the lock.
func (s *Space) forgetAddresses() {
	if s.commits && time.Since(s.route.listed) >= forgetTime {
		s.route.former = nil
	}
}

// others returns all addresses in the order in which to try them. The present one is the last.
func (r *route) others() []string {
	var list []string
	seen := map[string]bool{r.here: true}
	next := slices.Index(r.given, r.here) + 1
	for _, a := range slices.Concat(r.given[next:], r.learned, r.given[:next], r.former) {
		if !seen[a] {
			seen[a] = true
			list = append(list, a)
		}
	}
	return append(list, r.here)
}
