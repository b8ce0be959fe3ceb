// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"cmp"
	"context"
	"iter"
	"reflect"
	"slices"
	"time"

	"evensong/internal/proto/disklog"
	"evensong/internal/shared/jitter"
)

// viewInterval is the time between two reads of the status for [Daemon.Views].
const viewInterval = 100 * time.Millisecond

// View has the members of the cluster and their quorum, as one daemon sees them.
type View struct {
	// Members are the voters and the connected daemons, sorted by name.
	Members []Member
	// Quorum is [Status.AcceptsUpdates].
	Quorum bool
	// MayStop is [Status.MayStop]: the voters of which any one may stop.
	MayStop []string
}

// Member is a voter or a connected daemon.
type Member struct {
	Voter        // Complete is false unless IsVoter is true
	IsVoter bool // it counts for the quorum
}

// Views yields the present view, and then each new one, until ctx or the daemon ends. The last pair holds the error.
//
// Views reads the status ten times a second, between the iterations of your loop. So a slow loop gets the latest view,
// and never delays the daemon. Several changes in a short time can count as one.
//
// Updates pause at each change of the membership. While a majority of the voters stays connected, Views waits for the
// end of that pause, for at most [Status.Lease]. So such a change alone does not clear Quorum.
func (d *Daemon) Views(ctx context.Context) iter.Seq2[View, error] {
	return func(yield func(View, error) bool) {
		var last *View
		for {
			v, err := d.settledView(ctx, last == nil || last.Quorum)
			if err != nil {
				yield(View{}, err)
				return
			}
			if last == nil || !reflect.DeepEqual(v, *last) {
				last = &View{slices.Clone(v.Members), v.Quorum, slices.Clone(v.MayStop)} // the caller may change v
				if !yield(v, nil) {
					return
				}
			}
			jitter.Sleep(ctx, viewInterval)
		}
	}
}

// settledView returns the present view. With mayWait, it first waits for the end of a pause of the updates.
func (d *Daemon) settledView(ctx context.Context, mayWait bool) (View, error) {
	for began := time.Now(); ctx.Err() == nil; jitter.Sleep(ctx, viewInterval) {
		s, err := d.Status(ctx)
		if err != nil {
			return View{}, err
		}
		isPaused := !s.AcceptsUpdates && s.hasConnectedMajority() && time.Since(began) < s.Lease
		if !mayWait || !isPaused {
			return s.view(), nil
		}
	}
	return View{}, ctx.Err()
}

func (s *Status) hasConnectedMajority() bool {
	connected := 0
	for _, v := range s.Voters {
		if v.Connected {
			connected++
		}
	}
	return connected >= disklog.Majority(len(s.Voters))
}

func (s *Status) view() View {
	v := View{Quorum: s.AcceptsUpdates, MayStop: s.MayStop}
	for _, voter := range s.Voters {
		v.Members = append(v.Members, Member{voter, true})
	}
	for _, name := range s.Members {
		if !slices.ContainsFunc(s.Voters, func(voter Voter) bool { return voter.Name == name }) {
			v.Members = append(v.Members, Member{Voter: Voter{Name: name, Connected: true}})
		}
	}
	slices.SortFunc(v.Members, func(a, b Member) int { return cmp.Compare(a.Name, b.Name) })
	return v
}
