// SPDX-License-Identifier: Apache-2.0

package robustness

import (
	"slices"
	"strconv"
	"time"

	"evensong/internal/admin"
	"evensong/internal/admin/api"
	"evensong/internal/testing/testetcd/cluster"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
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
// made progress: only then can that daemon give stale answers. Some of these last until the others have a snapshot,
// which that daemon must copy. The other faults end at a random moment.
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
	if r.rand.IntN(3) == 0 {
		hold = func() {
			r.awaitProgress(order[1:]...)
			r.forceSnapshots(order[1:]...)
		}
	}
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

// wipe removes the state directory of one daemon while all are complete. It returns when that daemon has copied a
// snapshot. Half of the time, the daemon is killed once more soon after its start.
func (r *run) wipe() {
	order := r.rand.Perm(len(r.Daemons))
	d := r.Daemons[order[0]]
	r.forceSnapshots(order...)
	r.awaitComplete()
	r.t.Log("wipe", d.Name)
	d.Kill()
	r.removeState(order[0])
	if r.rand.IntN(2) == 0 {
		r.awaitProgress(order[1:]...)
	}
	d.Start()
	if r.rand.IntN(2) == 0 {
		time.Sleep(time.Duration(r.rand.IntN(600)) * time.Millisecond)
		r.t.Log("kill", d.Name)
		d.Kill()
		d.Start()
	}
	d.AwaitReady()
	r.awaitComplete()
}

// awaitComplete waits until each daemon knows that all voters have all updates.
func (r *run) awaitComplete() {
	r.t.Helper()
	for _, d := range r.Daemons {
		operator := admin.NewClient(d.Admin, admin.DialOptions{})
		defer operator.Close()
		testwait.Until(r.t, func() bool {
			s, err := operator.Status(r.t.Context())
			return err == nil && s.Data.CompleteVoters() == len(r.Daemons)
		}, "a voter is not complete at", d.Name)
	}
}

// forceSnapshots writes large values until each of some daemons has a new snapshot on its disk. The values are in
// another space, so etcd's clients see none of them. Enough of them stay that a snapshot needs many messages.
func (r *run) forceSnapshots(daemons ...int) {
	r.t.Helper()
	const keys, valueBytes = 32, 128 << 10
	ctx := testwait.Context(r.t)
	s, err := replicated.Open(ctx, r.Daemons[daemons[0]].Addr, "ballast", replicated.WithCodec(replicated.Raw{}))
	r.must(err)
	defer s.Close()
	ballast, err := replicated.OpenMap[[]byte](ctx, s, "values")
	r.must(err)
	newest := map[int]string{}
	for _, i := range daemons {
		newest[i] = r.newestSnapshot(i)
	}
	for _, i := range daemons {
		for n := 0; r.newestSnapshot(i) <= newest[i]; n++ {
			r.archive()
			r.must(ballast.Put(ctx, strconv.Itoa(n%keys), make([]byte, valueBytes)))
		}
	}
}

// newestSnapshot returns the path of a daemon's last snapshot, or an empty text. Later ones have greater paths.
func (r *run) newestSnapshot(daemon int) string {
	return slices.Max(append(glob(r.Daemons[daemon].StateDir, "data", "snapshot-*[0-9a-f]"), ""))
}

// partition separates each of some daemons from all others while hold runs. Their clients still reach them.
func (r *run) partition(names []string, hold func()) {
	p := api.Partition{Components: map[string]int{}, Lease: api.Duration(5 * time.Minute)}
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
