// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"net/netip"
	"slices"
	"strconv"
	"time"

	"evensong/internal/proto/node"
	"evensong/internal/proto/replica"
	"evensong/internal/sim/virtual"
)

// A schedule of the profile "lifecycle" grows a cluster without a file from one member to five, beside puts at all
// members. Between the steps, lifecycle_episodes.go replaces, wipes and clones members, and starts a neighbor cluster.

const (
	lifecycleMembers = 5
	lifecycleHosts   = lifecycleMembers + 5 // the others are for neighbors, clones and replacements
	putPause         = 150 * time.Millisecond
)

// Counts in the summary.
const (
	grown     = "members added"
	replaced  = "members replaced while their old process runs"
	setAside  = "single voters whose data is set aside"
	neighbors = "neighbor clusters at a reused address"
	cloned    = "clones of a working member"
	reunited  = "restarts of all members without their only peer"
)

// aloneTime bounds how long an empty member is cut off. If it bootstraps by mistake, its first write waits 3.5 s for
// the read leases of its peers.
const aloneTime = 8 * time.Second

// member has the settings of a daemon without a file. They are the fields of the same names in daemon.Config.
type member struct {
	voters []string
	join   bool
	peers  []*host
	id     uint64 // in its state directory; zero: it has none
}

// configure derives the node's settings, as package setup does.
func (m *member) configure(cfg *node.Config) {
	cfg.DataID = m.id
	cfg.Join = m.join
	cfg.Named = m.voters
	cfg.ListedVoters = slices.Sorted(slices.Values(m.voters))
	cfg.DataVoters = replica.DefaultVoters(cfg.ListedVoters)
	cfg.Peers = m.addresses()
}

// addresses returns the addresses of the peers, without the member's own.
func (m *member) addresses() (addrs []netip.AddrPort) {
	for _, h := range m.peers {
		if h.member != m {
			addrs = append(addrs, virtual.Address(h.i))
		}
	}
	return addrs
}

// lifecycleRun is the state of such a schedule.
type lifecycleRun struct {
	recoveryRun
	onDisk     bool
	join       bool    // the members have Join in place of a list of voters
	onlyFirst  bool    // the first member is the only configured peer
	names      []int   // of all future members
	members    []*host // in the order in which they were added
	stalePeers []*host // addresses that members have left, and that DNS still has
	writers    []*host // get puts besides the members
	resting    *host   // a member that gets no puts
	lastID     uint64
}

// planLifecycle creates the hosts, without daemons.
func (w *World) planLifecycle() *lifecycleRun {
	r := &lifecycleRun{recoveryRun: recoveryRun{w: w, rnd: w.updates}}
	w.ring = ringDefaults(250 * time.Millisecond)
	q := Quality{Delay: w.between(20*time.Microsecond, 500*time.Microsecond), Jitter: 100 * time.Microsecond}
	q.Loss = 0.005 * float64(r.rnd.IntN(2))
	w.net = newNetwork(lifecycleHosts, q)
	w.voters = []string{"any"} // the hosts keep data; their members have lists of their own
	w.dataLog = 1000 + r.rnd.IntN(4000)
	w.dataPart = 500 + r.rnd.IntN(2000)
	w.replied = r.replied
	w.changesNames = true
	r.onDisk = r.rnd.IntN(3) > 0
	r.join = r.rnd.IntN(2) == 0
	r.onlyFirst = r.rnd.IntN(2) == 0
	r.names = r.rnd.Perm(lifecycleMembers)
	for range lifecycleHosts {
		w.addHost("", r.onDisk).data.durable = r.onDisk
	}
	return r
}

// play runs the schedule.
func (r *lifecycleRun) play() {
	w := r.w
	first := r.addMember()
	r.start(first)
	if !r.bootstrap(first) || !r.write(first, 1, 10, &r.keys) {
		return
	}
	r.keepWriting()
	episodes := []func(){r.replace, r.wipe, r.meetNeighbor, r.clone, r.restartInTurn, r.restartWithoutFirst}
	for len(r.members) < lifecycleMembers && w.isHealthy() {
		r.grow()
		if len(r.members) >= 3 && w.isHealthy() {
			episodes[r.rnd.IntN(len(episodes))]()
		}
	}
	r.members = nil // ends the puts
	if w.isHealthy() {
		w.runUntil(w.now + 2*time.Second)
		w.landMessages()
	}
}

func (r *lifecycleRun) pass(low, high time.Duration) { r.w.runUntil(r.w.now + r.between(low, high)) }

// keepWriting puts a new key now and then, wherever a program of the cluster may run.
func (r *lifecycleRun) keepWriting() {
	if len(r.members) == 0 {
		return
	}
	h := r.anyOf(slices.Concat(r.members, r.writers))
	if h != r.resting {
		r.putNewKey(h, 10, &r.keys)
	}
	r.w.after(r.between(1, 2*putPause), r.keepWriting)
}

// freeHost returns a host that has no member, and whose address no member knows as a peer.
func (r *lifecycleRun) freeHost() *host {
	return r.anyOf(slices.DeleteFunc(slices.Clone(r.w.hosts), func(h *host) bool {
		return h.member != nil || slices.Contains(r.stalePeers, h)
	}))
}

// install gives a host a member with an empty state directory, or without one.
func (r *lifecycleRun) install(h *host, name string) *host {
	h.name = name
	h.member = &member{join: r.join}
	h.disk = 0
	h.swapVolume(nil)
	if r.onDisk {
		r.lastID++
		h.member.id = r.lastID
	}
	return h
}

// copyState copies the state directory of a member to another host.
func (r *lifecycleRun) copyState(from, to *host) {
	to.member.id = from.member.id
	to.disk = from.disk
	to.known = from.known
	to.swapVolume(from.data.files.clone())
}

// remove ends the process on a host, and frees the host.
func (r *lifecycleRun) remove(h *host) {
	h.crash()
	h.member = nil
}

func (r *lifecycleRun) addMember() *host {
	h := r.install(r.freeHost(), "m"+strconv.Itoa(r.names[len(r.members)]))
	r.members = append(r.members, h)
	return h
}

func namesOf(hosts []*host) (names []string) {
	for _, h := range hosts {
		names = append(names, h.name)
	}
	return names
}

func without(hosts []*host, gone ...*host) []*host {
	return slices.DeleteFunc(slices.Clone(hosts), func(h *host) bool { return slices.Contains(gone, h) })
}

// start starts a member with the present list of voters.
func (r *lifecycleRun) start(h *host) {
	if !r.join {
		h.member.voters = namesOf(r.members)
	}
	r.resolve()
	h.start()
}

// resolve gives all members the present addresses of their peers.
func (r *lifecycleRun) resolve() {
	peers := r.members
	if r.onlyFirst {
		peers = peers[:1]
	}
	for _, h := range r.members {
		h.member.peers = slices.Clone(peers)
		if h != r.members[0] { // an empty first member would wait for its own former address
			h.member.peers = append(h.member.peers, r.stalePeers...)
		}
		h.setPeers()
	}
}

// setPeers tells a running daemon the addresses of its peers.
func (h *host) setPeers() {
	h.deliver()
	if h.node == nil {
		return
	}
	_, err := h.node.(present).SetPeers(h.clock(), h.member.addresses(), &h.fx)
	if err != nil {
		panic("sim: a daemon refuses its peers: " + err.Error())
	}
	h.perform()
}

// command repeats an operator's command at a daemon until it has had its effect.
func (r *lifecycleRun) command(rule, what string, h *host, send func(present) error, done func() bool) bool {
	return r.await(rule, what+" fails at "+h.name, healTime, func() bool {
		h.deliver()
		if !done() {
			_ = send(h.node.(present)) // the next round retries after a refusal
			h.perform()
		}
		return done()
	})
}

// bootstrap waits for the first data. If the members have Join, it sends the command first.
func (r *lifecycleRun) bootstrap(h *host) bool {
	send := func(p present) error { return p.Bootstrap(h.clock(), false, &h.fx) }
	if r.join && !r.command("DATA-24", "the bootstrap", h, send, func() bool { return replicaOf(h).Epoch() != 0 }) {
		return false
	}
	return r.await("DATA-24", "the data does not begin", healTime, func() bool { return replicaOf(h).Complete() })
}

// grow adds a member as the manual says. Its firewall may open late, and the others may restart early with its name.
func (r *lifecycleRun) grow() {
	w := r.w
	old := slices.Clone(r.members)
	added := r.addMember()
	if r.rnd.IntN(2) == 0 {
		r.cutOff(added)
	}
	r.start(added)
	r.pass(0, aloneTime)
	if r.onDisk && r.rnd.IntN(2) == 0 {
		h := r.anyOf(old)
		if !r.stop(h) {
			return
		}
		r.pass(0, 2*time.Second)
		r.start(h)
	}
	w.net.heal(w.now)
	if !r.agree("DATA-24") {
		return
	}
	at := r.anyOf(r.members)
	send := func(p present) error { return p.AddVoter(at.clock(), added.name, &at.fx) }
	votes := func() bool { return slices.Contains(presentReplica(at).Voting(), added.name) }
	if r.command("DATA-24", "adding "+added.name, at, send, votes) && r.agree("DATA-24") {
		w.stats.Steps[grown]++
	}
}

// agree requires that the members form a ring of their own, accept updates, and have all acknowledged keys.
func (r *lifecycleRun) agree(rule string) bool { return r.have(rule, r.members, &r.keys) }
