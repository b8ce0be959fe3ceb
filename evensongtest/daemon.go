// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"math"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"time"

	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/membership"
	"evensong/internal/proto/node"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/persist"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/ring"
	"evensong/internal/shared/shm"
	"evensong/internal/sim/network"
	"evensong/internal/sim/virtual"
)

const (
	// applyTime bounds how long committed updates wait until the daemon applies them.
	applyTime = 300 * time.Microsecond
	// slicesAtOnce bounds the output that a daemon writes to a connection at once.
	slicesAtOnce = 64
)

// daemon is a machine with its disk and at most one daemon process on it. The process is the code of the real daemon
// without its sockets, clock and files. The mutex of the cluster guards it.
type daemon struct {
	*network.Machine
	c *Cluster

	faults  faults
	directs int // packets outside the order that the machine has sent

	// The process.
	node     *node.Machine // nil: there is none
	carrier  *carrier      // nil: there is no process, or it uses UDP
	me       evs.ProcID
	life     int // counts starts
	born     time.Duration
	timerAt  time.Duration // of the scheduled call of Advance; zero: none
	socket   int           // bytes of datagrams that wait during a pause
	conns    map[uint64]*conn
	outputs  []uint64 // connections with bytes to write
	fx       node.Effects
	page     *shm.Writer
	server   *dataserver.Machine
	inputs   []dataserver.Input // inputs that the server has not handled yet
	status   string             // of the replicated data
	recorded string             // the last status that the history has

	// The disk.
	ringSeq  uint64
	known    membership.KnownVoters
	durable  *replica.DurableState // nil: no data yet
	snapshot *replica.Snapshot     // the last one that was written beside it
}

// faults has the faults of a daemon that its machine does not describe. Only the tests of this package set them.
type faults struct {
	over      bool                // a fault that repeats has ended
	replaced  uint64              // how often the machine has got an empty disk
	configure func(*node.Config)  // changes the configuration of the next processes; nil: none does
	observe   func(*node.Effects) // sees the effects of each input before the network does; nil: none does
}

// writeError returns the error of a write to disk.
func (d *daemon) writeError() error {
	if d.FullDisk {
		return syscall.ENOSPC
	}
	return nil
}

// endless is the space of a disk. Only the fault FullDisk lets a write fail.
var endless = persist.Space{Free: math.MaxInt64 / 4, Slack: persist.Slack}

// clock returns the time of this process, which is never zero.
func (d *daemon) clock() time.Duration { return d.Net.Now() - d.born + 1 }

// start starts a process with the files on the disk.
func (d *daemon) start() {
	c := d.c
	d.life++
	d.born = c.net.Now()
	d.timerAt = 0
	d.status = ""
	d.recorded = ""
	d.me = evs.ProcID{Rank: uint16(d.Index), Name: d.Name, Inc: evs.Incarnation(c.net.Rand.Uint64() | 1)}
	d.conns = map[uint64]*conn{}
	cfg := node.Config{
		Me: d.me, Cluster: "test", Accelerated: true, Program: "evensongtest", Listeners: []string{d.Name + ":" + portText},
		Membership: membership.Config{Placed: true}, Stable: true, StoredRingSeq: d.ringSeq,
		Started: uint64(time.Now().UnixMicro()),
		DataID:  uint64(d.Index+1) + d.faults.replaced<<32, DataDurable: true, DataDurableState: d.durable,
		Disk: &persist.Config{Durable: true, Stored: d.durable != nil, Space: endless},
	}
	cfg.NewCluster = d.life == 1
	if d.durable != nil { // a new disk has neither
		cfg.KnownVoters = d.known
	}
	for _, o := range c.daemons {
		cfg.Peers, cfg.Listed = append(cfg.Peers, o.Addr), append(cfg.Listed, o.Name)
	}
	cfg.Ring.TokenTimeout, cfg.Membership.TokenTimeout = c.tokenTimeout, c.tokenTimeout
	cfg.Ring.Tune = ring.DefaultTune
	cfg.Ring.TuneLong = ring.DefaultTuneLong
	cfg.Ring.TuneGlobal = ring.DefaultTuneGlobal
	cfg.Membership.RollCall = c.cfg.rollCall
	if c.cfg.Transport == "tcp" {
		cfg.Ring.Larger = largerPacketBytes
		cfg.Membership.Dials = true
		cfg.Peers = slices.Delete(cfg.Peers, d.Index, d.Index+1) // a daemon does not dial itself
		d.closePort()
		d.carrier = newCarrier(d)
	}
	cfg.Daemons, cfg.Voters, cfg.DataVoters = cfg.Listed, cfg.Listed, replica.DefaultVoters(cfg.Listed)
	if c.cfg.voters != "" {
		cfg.DataVoters = strings.Fields(c.cfg.voters)
	}
	if d.faults.configure != nil {
		d.faults.configure(&cfg)
	}
	n, err := node.New(cfg, rand.New(rand.NewPCG(c.net.Rand.Uint64(), c.net.Rand.Uint64())), d.clock())
	if err != nil {
		panic("evensongtest: " + err.Error())
	}
	d.node = n
	d.page = shm.NewWriter(make([]byte, shm.Size))
	d.server, d.inputs = dataserver.New(c.net.Rand.Uint64()), nil
	d.fx.Reset()
	n.Start(d.clock(), &d.fx)
	d.perform()
}

// crash ends the process. Its connections end, too.
func (d *daemon) crash() {
	d.node, d.socket, d.outputs = nil, 0, nil
	d.closePort()
	for _, cn := range slices.Clone(d.c.conns) {
		if cn.to == d {
			cn.end()
		}
	}
}

// closePort ends the connections with other daemons.
func (d *daemon) closePort() {
	d.EndDaemon()
	if d.carrier != nil {
		d.c.exits.Go(d.carrier.port.Close) // it needs the mutex
		d.carrier = nil
	}
}

// resume ends a pause of the process, and delivers the waiting events.
func (d *daemon) resume() {
	d.socket = 0
	d.Resume()
	d.advance()
}

// after schedules an action of the process. After a crash, it does nothing.
func (d *daemon) after(delay time.Duration, do func()) {
	life := d.life
	d.Net.After(delay, func() {
		if d.life == life {
			d.run(do)
		}
	})
}

// run performs an action of the process. After a pause, it performs the waiting ones.
func (d *daemon) run(do func()) {
	if d.node != nil {
		d.Run(do)
	}
}

// receive takes a datagram from the network.
func (d *daemon) receive(from netip.AddrPort, b []byte) {
	if d.Paused {
		if d.socket+len(b) > network.SocketBytes {
			return
		}
		d.socket += len(b)
	}
	d.run(func() {
		d.node.HandleDatagram(d.clock(), from, b, nil, &d.fx)
		d.perform()
	})
}

// handleRefusal tells the process that no daemon listens at an address.
func (d *daemon) handleRefusal(at netip.AddrPort) {
	d.node.HandleRefused(d.clock(), at, &d.fx)
	d.perform()
}

// advance lets the process handle its due timers.
func (d *daemon) advance() {
	if at := d.node.Deadline(); at != 0 && at <= d.clock() {
		d.node.Advance(d.clock(), &d.fx)
		d.perform()
		return
	}
	d.arm()
}

// arm schedules the next call of advance.
func (d *daemon) arm() {
	deadline := d.node.Deadline()
	if deadline == 0 {
		return
	}
	now := d.Net.Now()
	at := max(d.born+deadline-1, now)
	if d.timerAt != 0 && d.timerAt <= at {
		return
	}
	d.timerAt = at
	d.after(at-now, func() {
		if d.timerAt == at { // else an earlier call has scheduled another one
			d.timerAt = 0
			d.advance()
		}
	})
}

// perform carries out the effects of the last input, and of the inputs that follow from it.
func (d *daemon) perform() {
	for {
		fx := &d.fx
		d.page.Show(shm.Values(fx.Page), fx.Slots) // before other daemons learn what this one has received
		if d.faults.observe != nil {
			d.faults.observe(fx)
		}
		d.send(fx.Sends)
		for _, s := range fx.Stores {
			d.after(d.WriteTime(), func() {
				if !d.FullDisk {
					d.ringSeq = max(d.ringSeq, s.RingSeq)
				}
				d.node.HandleStored(d.clock(), s.ID, d.writeError(), &d.fx)
				d.perform()
			})
		}
		if fx.KnownVoters != nil && !d.FullDisk {
			d.known = *fx.KnownVoters
		}
		d.performDisk(fx)
		if len(d.inputs) == 0 && len(fx.Data) > 0 {
			d.after(time.Duration(d.Net.Rand.Int64N(int64(applyTime))), d.apply)
		}
		d.inputs = append(d.inputs, fx.Data...)
		for i := range fx.Data {
			if fx.Data[i].Kind == dataserver.InputStatus {
				d.recordData(&fx.Data[i].Status)
			}
		}
		for i := range fx.Notes {
			d.record(&fx.Notes[i])
		}
		for _, id := range fx.Resumes {
			if cn := d.conns[id]; cn != nil {
				cn.stalled = false
				cn.push()
			}
		}
		for _, id := range fx.Suspects {
			d.after(0, func() { d.checkSuspect(id) })
		}
		d.outputs = append(d.outputs, fx.Outputs...)
		closes := fx.Closes
		fx.Closes = nil
		fx.Reset()
		for i := range closes {
			if cn := d.conns[closes[i].Session]; cn != nil {
				for cn.write(math.MaxInt) {
				}
				cn.end()
			}
		}
		if len(closes) > 0 || d.node.Deliver(d.clock(), fx) {
			continue
		}
		if len(d.outputs) == 0 {
			break
		}
		cn := d.conns[d.outputs[0]]
		if cn == nil || !cn.write(connBytes) {
			d.outputs = d.outputs[1:]
		}
	}
	d.arm()
}

// apply applies the committed updates and serves their clients. A real daemon does that in another goroutine.
func (d *daemon) apply() {
	done := d.inputs
	d.inputs = nil
	var out dataserver.Effects
	d.server.HandleInputs(d.clock(), done, &out)
	d.node.HandleDataEffects(d.clock(), done, &out, &d.fx)
	d.perform()
}

// performDisk begins the writes and snapshots of an input.
func (d *daemon) performDisk(fx *node.Effects) {
	for _, w := range fx.Writes {
		d.after(d.WriteTime(), func() {
			result := persist.Result{Err: d.writeError(), Full: d.FullDisk, Space: endless}
			if result.Err == nil {
				d.write(&w)
			}
			d.node.HandleDiskWritten(d.clock(), result, &d.fx)
			d.perform()
		})
	}
	for _, s := range fx.Snapshots {
		d.after(d.WriteTime(), func() {
			d.snapshot = s.Snapshot
			d.node.HandleSnapshotWritten(d.clock(), d.writeError(), &d.fx)
			d.perform()
		})
	}
}

// write applies a write to the durable state.
func (d *daemon) write(w *persist.Write) {
	c := *w.Change
	compacts := w.Compact.At > 0 && w.Compact.At == d.snapshot.At
	if compacts && c.Snapshot == nil && !c.Whole {
		c.Snapshot = d.snapshot
	}
	if d.durable == nil {
		d.durable = &replica.DurableState{}
	}
	err := d.durable.Apply(&c)
	if err != nil {
		panic("evensongtest: " + err.Error())
	}
}

// settled reports whether the daemon has noticed which others are within reach, and whether updates of replicated data
// take effect.
func (d *daemon) settled() bool {
	m := d.node
	conf := m.Configuration()
	if m.Order().Membership().State() != membership.StateOperational || conf == nil || conf.ID.Kind != evs.Regular || m.Groups().Exchanging() {
		return false
	}
	n := 0
	for _, o := range d.c.daemons {
		if o.node == nil || o.Paused || o.Part != d.Part {
			continue
		}
		switch {
		case slices.Contains(conf.Members, o.me):
			n++
		case !d.staysOut() && !o.staysOut():
			return false
		}
	}
	undecided := m.Replica().Undecided()
	return n == len(conf.Members) && len(d.inputs) == 0 && (m.DataStatus().Commits || undecided)
}

// staysOut reports whether the daemon is kept out of the membership because it is late.
func (d *daemon) staysOut() bool {
	return slices.ContainsFunc(d.c.daemons, func(o *daemon) bool {
		isInReach := o.node != nil && !o.Paused && o.Part == d.Part
		return isInReach && slices.Contains(o.node.Order().Detector().Late(o.clock()), d.me.Name)
	})
}

// send transmits the datagrams of an input.
func (d *daemon) send(sends []packet.Send) {
	for i := range sends {
		if sends[i].Kind == packet.KindDirect {
			d.directs++
		}
		if d.carrier == nil {
			d.c.sendUDP(d, &sends[i])
		}
	}
	if d.carrier != nil {
		d.carrier.ring.Send(sends)
	}
}

func (c *Cluster) sendUDP(from *daemon, s *packet.Send) {
	for _, addr := range s.To {
		i := virtual.Index(addr, len(c.daemons))
		if i < 0 || i == from.Index {
			continue
		}
		to := c.daemons[i]
		b := append([]byte(nil), s.Bytes...)
		took, arrives := from.Send(to.Machine, len(b))
		if arrives {
			c.net.After(took, func() { to.receive(from.Addr, b) })
		}
		if arrives && c.cfg.refuses && to.node == nil {
			from.after(2*took, func() { from.handleRefusal(addr) })
		}
	}
}
