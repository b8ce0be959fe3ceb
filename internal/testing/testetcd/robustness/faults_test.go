// SPDX-License-Identifier: Apache-2.0

package robustness

import (
	"time"

	"evensong/internal/admin"
	"evensong/internal/testing/testetcd/cluster"
	"evensong/internal/testing/testwait"
)

// delayDetection gives one daemon a long token timeout. If it is cut off, the others commit again before it notices.
// Then only the end of its lease prevents stale reads.
func (r *run) delayDetection() {
	d := r.Daemons[r.rand.IntN(len(r.Daemons))]
	d.Kill()
	d.Args = append(d.Args, "--token-timeout", "1500ms")
	d.Start()
	d.AwaitReady()
}

// injectFault kills, pauses or cuts off daemons for a time. Most faults hit one daemon, and last until the others have
// made progress: only then can that daemon give stale answers. The other faults end at a random moment.
func (r *run) injectFault() {
	order := r.rand.Perm(len(r.Daemons))
	var victims []*cluster.Daemon
	var names []string
	for _, i := range order[:[]int{1, 1, 1, 1, 2, 3}[r.rand.IntN(6)]] {
		victims, names = append(victims, r.Daemons[i]), append(names, r.Daemons[i].Name)
	}
	each := func(do func(*cluster.Daemon)) {
		for _, d := range victims {
			do(d)
		}
	}
	hold := func() { r.awaitProgress(order[1:]...) }
	if len(victims) > 1 || r.rand.IntN(4) == 0 {
		short := time.Duration(r.rand.IntN(600)) * time.Millisecond
		hold = func() { time.Sleep(short) }
	}
	switch r.rand.IntN(3) {
	case 0:
		r.t.Log("kill", names)
		each((*cluster.Daemon).Kill)
		hold()
		each((*cluster.Daemon).Start)
	case 1:
		r.t.Log("pause", names)
		each((*cluster.Daemon).Pause)
		hold()
		each((*cluster.Daemon).Resume)
	default:
		r.t.Log("cut off", names)
		r.partition(names, hold)
	}
}

// partition separates each of some daemons from all others while hold runs. Their clients still reach them.
func (r *run) partition(names []string, hold func()) {
	p := admin.Partition{Components: map[string]int{}, Lease: admin.Duration(5 * time.Minute)}
	for i, name := range names {
		p.Components[name] = i + 1
	}
	var operators []*admin.Client
	for _, d := range r.Daemons {
		operator := admin.NewClient(d.Admin, admin.DialOptions{})
		_, err := operator.Partition(testwait.Context(r.t), p)
		r.must(err)
		operators = append(operators, operator)
	}
	hold()
	for _, operator := range operators {
		_, err := operator.Heal(testwait.Context(r.t))
		r.must(err)
	}
}
