// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"maps"
	"os"
	"runtime"
	"runtime/metrics"
	"slices"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/admin/ping"
	"evensong/internal/proto/access"
	"evensong/internal/proto/admit"
	"evensong/internal/proto/advice"
	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/disklog"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/groups"
	"evensong/internal/proto/membership"
	"evensong/internal/proto/node"
	"evensong/internal/proto/order"
	"evensong/internal/proto/path"
	"evensong/internal/server/config"
	"evensong/internal/server/disk"
	"evensong/internal/server/goruntime"
	"evensong/internal/server/host"
	"evensong/internal/server/streams"
)

// slowShown is the number of slow sessions in a status.
const slowShown = 10

// state is the loop's answer for a status.
type state struct {
	node.Status
	now  time.Duration
	cfg  host.Config
	slow []api.Session
	data api.DataState
	auth *data.Auth // nil: there is no data
	// targets are the other daemons with their present addresses.
	targets []ping.Target
	streams []streams.State
	// These texts become the Reason, Refusal and Unready of data.
	waiting, refusal, unready advice.Text

	cluster    *disklog.Cluster
	disks      dataserver.DiskLogs
	disksSince time.Duration // see Host.DiskMachinesSince
}

// read asks the loop.
func (c *Control) read(ctx context.Context) (st state, err error) {
	err = c.host.Read(ctx, func(m *node.Machine, now time.Duration) {
		st = state{
			Status: m.Status(now), now: now, cfg: *c.host.Config(), slow: []api.Session{}, data: c.host.DataState(m),
			targets: c.host.Targets(), streams: c.host.Streams(),
		}
		st.auth, st.cluster = m.DataUsage().Auth, clusterOf(m)
		st.disks, st.disksSince = m.DataUsage().Disks, c.host.DiskMachinesSince()
		st.waiting, st.refusal = m.WhyWaiting(), m.WhyRefusing()
		st.unready = m.DataUnready(now)
		for _, s := range m.SlowSessions(slowShown) {
			st.slow = append(st.slow, sessionOf(m, &s, now))
		}
	})
	return st, err
}

// Status implements admin.Daemon.
func (c *Control) Status(ctx context.Context) (api.Status, error) {
	return c.StatusFor(ctx, c.host.Config().Reader)
}

// StatusFor returns the status with the advice for a reader.
func (c *Control) StatusFor(ctx context.Context, r advice.Reader) (api.Status, error) {
	st, err := c.read(ctx)
	if err != nil {
		return api.Status{}, err
	}
	st.data.Reason, st.data.Refusal = st.waiting.For(r), st.refusal.For(r)
	st.data.Unready = st.unready.For(r)
	describeStandings(&st)
	st.data.DiskBytes = c.diskSize.get(func() int64 { return disk.Bytes(st.cfg.StateDir) })
	a := c.cfg.Load()
	st.data.UnfinishedImport = st.auth.HasImportMark()
	st.data.AmbiguousUsers = ambiguousUsers(st.auth, a.Access)
	out := api.Status{
		Name: st.Me.Name, ID: st.Me.String(), Cluster: st.cfg.Cluster, Version: host.Version(), Uptime: api.Duration(st.now),
		State: st.Membership.String(), GroupState: st.GroupState.String(),
		DangerousMonitor: a.Dangerous, Draining: c.draining(), Changes: []api.Change{},
		Slow: api.Slow{Sessions: st.slow}, TLS: tlsState(st.cfg.TLS, st.cfg.ClientExpiry, st.TLSRequired), Data: st.data,
		Order: orderOf(&st), Packets: packetsOf(&st, c.host.Stats()), Clients: clientsOf(&st, c.host.Stats()), Host: c.process(&st.cfg),
	}
	if c.EtcdURL != "" {
		out.Clients.Etcd = new(c.host.EtcdClients().Summary())
		out.Clients.RefusedRequests["etcd"] = out.Clients.Etcd.Refused
	}
	if problems := c.AddressProblems.Load(); problems != nil {
		out.Host.AddressProblems = slices.Clone(*problems)
	}
	out.Embedded = a.Embedded
	out.MachineProblems = c.machineProblems(&st)
	out.Flapping = st.Flapping
	out.Lossy = st.Lossy
	out.CutLinks = st.Reach.Cuts
	out.FastExclusion = st.Excludable
	out.Host.Starved, out.Host.Slowdown = st.Starved, st.Slowdown
	out.Host.TokenTimeout, out.Host.FixedTimers = api.Duration(st.Timeout), st.FixedTimers
	describeDelays(&st, a, &out)
	if a.Level != nil {
		out.LogLevel = levelName(a.Level.Level())
	}
	c.configuration(&st, &out)
	if slices.ContainsFunc(out.Missing, func(m api.Member) bool { return m.ExcludesMe }) {
		out.Data.ListedVoters = nil // the list of a removed daemon is outdated, so no advice may follow it
	}
	out.Data.DiskMachines = c.diskMachines(&st, &out, r)
	for _, ch := range slices.Backward(st.Changes) {
		k := api.Change{
			Age: api.Duration(st.now - ch.At), Ring: ch.Ring.String(), Members: host.Names(ch.Members), Joined: host.Names(ch.Joined), Gone: host.Names(ch.Gone),
			Reason: membership.CausesText(ch.Causes), Causes: []api.Cause{},
		}
		for _, c := range ch.Causes {
			k.Causes = append(k.Causes, api.Cause{Reason: c.Reason.String(), Daemons: host.Names(c.Daemons)})
		}
		out.Changes = append(out.Changes, k)
	}
	if g := &st.Ring.Group; g.Reach != path.ReachNone && st.Conf != nil {
		out.GroupAddress = &api.GroupAddress{Address: g.Addr.String(), Used: g.Reach == path.ReachAll, Missing: g.Missing.Names(st.Conf.Members), Reason: g.Reach.String()}
	}
	out.Windows = api.Windows{Global: st.Ring.Global, Personal: st.Ring.Personal, Accelerated: st.Ring.AcceleratedWindow, Reason: st.Ring.Windows, PacketBytes: st.Ring.PacketBytes, PacketReason: st.Ring.Packets.String()}
	out.Windows.Bottleneck = st.Ring.Bottleneck.String()
	if st.Conf != nil && st.Ring.Packets == path.PacketsShort {
		out.Windows.PacketLimits = st.Ring.Path.Short.Names(st.Conf.Members)
	}
	if i := st.Ring.Lagging; st.Conf != nil && i >= 0 && i < len(st.Conf.Members) {
		out.Slow.Daemon, out.Slow.Rounds = st.Conf.Members[i].Name, st.Ring.Rotations
	}
	if st.Partition != nil {
		out.Partition = &api.PartitionState{Component: st.Partition[st.Me.Name], Components: st.Partition, Remaining: api.Duration(st.PartitionUntil - st.now)}
	}
	c.describeStreams(&st, &out)
	if refused := c.RefusedFiles.Load(); refused != nil {
		out.RefusedFiles = *refused
	}
	out.NotReady = notReady(&st.Status, out.Draining)
	if out.NotReady == "" && out.WaitsForTooOld() { // so a rolling deployment stops at its first host
		out.NotReady = "it has no quorum beside daemons of a release before 0.8.0"
	}
	if text := storageText(&st.Status, st.cfg.StateDir, c.host.Stats().StateDir.LastError.Load()); text != "" {
		out.Host.Storage, out.Host.Unserved = text, st.Unserved
		out.NotReady = text
	}
	if st.Nameless {
		out.Host.Unserved = st.Unserved
		out.NotReady = "another daemon uses this daemon's name; stop one of the two, or give it a different name"
	}
	out.Ready = out.NotReady == ""
	return out, nil
}

// describeDelays fills in the round trips, and their effects.
func describeDelays(st *state, cfg *Config, out *api.Status) {
	out.Late = st.Late
	out.FarNonVoters = st.Delays.FarNonVoters
	out.RingByName = cfg.NoFile
	out.RoundTrips = map[string]api.Duration{}
	for name, trip := range st.Delays.RoundTrips {
		out.RoundTrips[name] = api.Duration(trip)
	}
	out.Host.MeasuredTimers = st.Delays.Estimates
	out.Host.TimersRoundTrip = api.Duration(st.Delays.Distance.RoundTrip)
	out.Host.TimerSettings = cfg.TimerSettings
	out.Host.NeededTimeout = api.Duration(st.Delays.Needed)
}

// ambiguousUsers returns the users of etcd that the password file has, too. Both arguments may be nil.
func ambiguousUsers(auth *data.Auth, file *config.Access) (names []string) {
	if auth == nil || file == nil {
		return nil
	}
	for _, u := range auth.Users {
		if file.PasswordHash(u.Name) != "" {
			names = append(names, u.Name)
		}
	}
	return names
}

func orderOf(st *state) api.Order {
	o := &st.Stats.Order
	return api.Order{
		MyARU: uint64(st.Ring.ARU), ARU: uint64(st.Ring.TokenARU), Highest: uint64(st.Ring.High), Stable: uint64(st.Ring.Stable),
		Rounds: o.Rotations, TokenRepeats: o.TokenRepeats, MembershipChanges: o.Installs, FastExclusions: o.Silences,
		Attempts: o.Attempts, Recovered: o.Recovered, Withheld: o.Withheld,
		DeliveredMessages: o.Delivered, DeliveredPackets: o.Packets,
	}
}

func packetsOf(st *state, x *host.Stats) api.Packets {
	o, t := &st.Stats.Order, x.Transport
	out := api.Packets{
		Sent: o.Sent, Received: o.Received, Retransmitted: o.Retried - o.TokenRepeats, RetransmittedToAll: o.Retried - o.TokenRepeats,
		DatagramsSent: t.DatagramsOut.Load(), DatagramsReceived: t.DatagramsIn.Load(), BytesSent: t.BytesOut.Load(), BytesReceived: t.BytesIn.Load(),
		SendCalls: t.SendCalls.Load(), ReceiveCalls: t.ReceiveCalls.Load(), RunsSent: t.RunsOut.Load(), InRunsSent: t.RunDatagramsOut.Load(),
		RunsReceived: t.RunsIn.Load(), InRunsReceived: t.RunDatagramsIn.Load(), RunsRefused: t.RunsRefused.Load(),
		DatagramsToGroup: t.GroupSends.Load(), LossInjected: t.DropsInjected.Load(),
		Ignored: map[string]uint64{},
	}
	for i, n := range o.Drops {
		if i > 0 {
			out.Ignored[order.Drop(i).String()] = n
		}
	}
	maps.Copy(out.Ignored, x.Sealing.Ignored())
	return out
}

func clientsOf(st *state, x *host.Stats) api.Clients {
	p := &st.Stats.Pressure
	out := api.Clients{
		Sessions: st.Stats.Sessions, Groups: st.Groups, Accepted: st.Stats.Accepted, Closed: map[string]uint64{}, RefusedRequests: map[string]uint64{}, Deliveries: st.Stats.Deliveries,
		WaitingBytes: st.Waiting, WaitingClients: st.Stalled, BlockedClients: x.ClientsBlocked.Load(), InputStalls: st.Stats.InputStalls,
		BytesReceived: x.ClientBytesIn.Load(), BytesSent: x.ClientBytesOut.Load(),
		ReadCalls: x.ClientReads.Load(), WriteCalls: x.ClientWrites.Load(), RefusedSessions: x.RejectsSessions.Load() + x.RejectsFiles.Load(),
		TLSHandshakes: x.TLSHandshakes.Load(), TLSFailures: x.TLSFailures.Load(), TLSConnections: x.TLSConnections.Load(),
		QueuedBytes: p.Memory, SlowClients: p.Over, SlowTimes: p.Overs, Dropped: p.Dropped,
		Blocked: p.Blocked, Blocks: p.Waits, BlockedTime: api.Duration(p.Waited),
	}
	for i, n := range st.Stats.Refused {
		out.RefusedRequests[access.Point(i).String()] = n
	}
	for why, n := range st.Stats.Closed {
		out.Closed[why.String()] = n
	}
	return out
}

// configuration fills in the members, and the daemons that are missing.
func (c *Control) configuration(st *state, out *api.Status) {
	out.Members = []api.Member{}
	out.Missing = []api.Member{}
	out.Others = []api.Member{}
	out.Features = featuresOf(&st.Status)
	out.Strangers = strangers(st.Strangers)
	out.Unlisted = strangers(st.Unlisted)
	out.RefusedBy = strangers(st.RefusedBy)
	for _, d := range st.TooOld {
		out.TooOld = append(out.TooOld, api.TooOld{Name: d.Name, Address: d.Addr.String(), Configured: d.IsConfigured})
	}
	out.Primary, out.PrimaryReason = st.Primary.String(), primaryReason(&st.Status)
	defer c.absent(st, out)
	if st.Conf == nil {
		return
	}
	out.Daemons, out.Leader, out.Ring = len(st.Conf.Members), st.Conf.Representative().Name, st.Conf.ID.New.String()
	out.Protocol = "regular"
	if st.Ring.Accelerated {
		out.Protocol = "accelerated"
	}
	segments := map[int]bool{}
	for _, p := range st.Conf.Members {
		m := c.member(st, p.Name)
		m.ID, m.Me, m.Leader = p.String(), p == st.Me, p == st.Conf.Representative()
		if m.Me {
			m.Admin, m.Foreign = append(c.Addrs(), "")[0], c.cfg.Load().Foreign
			if m.Address == "" && len(st.targets) > 0 {
				if a := c.host.AddrToward(st.targets[0].Addr); a.IsValid() {
					m.Address = a.String()
				}
			}
		}
		if m.Segment == 0 || !segments[m.Segment] { // a daemon that no configuration lists has the segment zero
			segments[m.Segment] = true
			out.Segments++
		}
		out.Members = append(out.Members, m)
	}
}

// featuresOf returns the protocol levels that any member offers, each with the members that lack it.
func featuresOf(st *node.Status) []api.Feature {
	// Without this entry, the commands of 0.8.0 ask no other daemon, so "status --check" misses their failures.
	out := []api.Feature{{Name: "admin", Used: true, Lacking: []string{}}}
	var highest uint8
	for _, offer := range st.Levels {
		highest = max(highest, offer)
	}
	for level := int(evs.LowestLevel); level <= int(highest); level++ {
		x := api.Feature{Name: fmt.Sprint("level-", level), Lacking: []string{}}
		for i, offer := range st.Levels {
			if int(offer) < level {
				x.Lacking = append(x.Lacking, st.Conf.Members[i].Name)
			}
		}
		x.Used = level <= int(st.Conf.Level)
		out = append(out, x)
	}
	return out
}

// absent adds the daemons that are not in the membership, and says how the settings of each daemon differ.
func (c *Control) absent(st *state, out *api.Status) {
	here := func(name string) bool {
		return slices.ContainsFunc(out.Members, func(m api.Member) bool { return m.Name == name })
	}
	listed := c.expected(st)
	for _, d := range listed {
		if d.Name != "" && !here(d.Name) {
			m := c.member(st, d.Name)
			m.Overloaded = slices.Contains(st.Overloaded, d.Name)
			m.Running = slices.Contains(st.Reach.Running, d.Name) || out.IsTooOld(d.Name)
			m.ExcludesMe = slices.Contains(st.Reach.Excluders, d.Name)
			out.Missing = append(out.Missing, m)
		}
	}
	var known []string
	for _, p := range st.Peers {
		known = append(known, p.Name)
		isListed := slices.ContainsFunc(listed, func(d api.Member) bool { return d.Name == p.Name })
		if !here(p.Name) && !isListed && !out.IsRefusedBy(p.Name) {
			out.Others = append(out.Others, c.member(st, p.Name))
		}
	}
	for _, p := range st.Peers {
		for _, list := range [][]api.Member{out.Members, out.Missing, out.Others} {
			for i := range list {
				if list[i].Name != p.Name {
					continue
				}
				list[i].KeptOut = p.KeptOut
				if p.Facts != nil && st.cfg.Differences != nil {
					list[i].Differs = st.cfg.Differences(p.Facts, known)
				}
			}
		}
	}
}

func strangers(list []admit.Stranger) (out []api.Stranger) {
	for _, s := range list {
		out = append(out, api.Stranger{Name: s.Name, Address: s.Addr.String()})
	}
	return out
}

// primaryReason says why the configuration is primary, or not; empty where no rule is configured.
func primaryReason(st *node.Status) string {
	b := &st.Ballot
	switch {
	case st.Primary == evs.PrimaryUnclaimed:
		return ""
	case st.Primary == evs.PrimaryYes:
		return "the majority of the configured daemons is connected"
	case st.Conf == nil || st.Conf.Primary != st.Primary:
		return "the membership is changing"
	}
	return b.Reason()
}

// expected returns the daemons that belong to the cluster: those of the configuration and, without a file, the voters.
func (c *Control) expected(st *state) []api.Member {
	a := c.cfg.Load()
	list := slices.Clone(a.Daemons)
	for _, v := range st.data.Voters {
		if a.NoFile && !slices.ContainsFunc(list, func(m api.Member) bool { return m.Name == v.Name }) {
			list = append(list, api.Member{Name: v.Name})
		}
	}
	return list
}

// member is a daemon's entry in the configuration, with its present address and its long name.
func (c *Control) member(st *state, name string) api.Member {
	a, m := c.cfg.Load(), api.Member{Name: name}
	if i := slices.IndexFunc(a.Daemons, func(m api.Member) bool { return m.Name == name }); i >= 0 {
		m = a.Daemons[i]
	}
	if i := slices.IndexFunc(st.targets, func(t ping.Target) bool { return t.Name == name }); i >= 0 {
		m.Address = c.host.Describe(st.targets[i].Addr)
	}
	if long := a.Names.Long(name); long != name {
		m.LongName = long
	}
	return m
}

// process returns the state of the process.
func (c *Control) process(cfg *host.Config) api.HostState {
	h, a := c.host, c.cfg.Load()
	x, t := h.Stats(), h.Stats().Transport
	heap := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(heap) // runtime.ReadMemStats would stop the world, and so the token
	var lost uint64
	if a.LogLost != nil {
		lost = a.LogLost()
	}
	s := api.HostState{
		Stalls: x.Stalls(), LongestStall: api.Duration(x.LongestStall()), SendErrors: t.DropsError.Load(), SendsDropped: t.DropsFull.Load(),
		LogLines: x.NotesSuppressed.Load() + x.NotesLost.Load() + lost, StoreErrors: x.StateDir.Errors.Load(),
		MaxSessions:   cfg.MaxSessions,
		ReceiveBuffer: t.ReceiveBuffer.Load(), ReceiveWanted: 2 * int64(cfg.Transport.WantedBuffer()),
		SendWanted: 2 * int64(cfg.Transport.WantedSendBuffer()), System: runtime.GOOS,
		ReceiveDrops: t.DropsReceive.Load(), SendBuffer: t.SendBuffer.Load(), Wakeups: x.Wakeups.Load(), PID: os.Getpid(),
		CPU:        api.Duration(goruntime.ProcessCPU()),
		Goroutines: runtime.NumGoroutine(), HeapBytes: heap[0].Value.Uint64(),
		Listen: []string{}, Datagrams: h.Addr().String(), DatagramPath: t.Path().String(), AdminSockets: c.Addrs(),
		EtcdURL: c.EtcdURL, EtcdDoors: a.EtcdDoors,
	}
	if m := cfg.Memory; m.By != "" {
		s.MemoryLimit, s.MemoryLimitBy = m.Bytes, m.By
	}
	if cfg.Keys != nil {
		for _, id := range cfg.Keys.IDs() {
			s.ClusterKeys = append(s.ClusterKeys, id.String())
		}
	}
	for _, a := range h.ListenAddrs() {
		s.Listen = append(s.Listen, a.String())
	}
	s.Listen = append(s.Listen, h.Sockets()...)
	return s
}

// tlsState describes the TLS configuration t; nil without TLS.
func tlsState(t *tls.Config, clients config.Expiry, required bool) *api.TLSState {
	if t == nil {
		return nil
	}
	s := &api.TLSState{Required: required, ClientCertificates: "optional"}
	switch t.ClientAuth {
	case tls.NoClientCert:
		s.ClientCertificates = "none"
	case tls.RequireAnyClientCert, tls.RequireAndVerifyClientCert:
		s.ClientCertificates = "required"
	}
	count := func(e config.Expiry) (isFirst bool) {
		if e.At.IsZero() {
			return false
		}
		if s.Warning.From.IsZero() || e.WarnAt.Before(s.Warning.From) {
			s.Warning = api.ExpiryWarning{From: e.WarnAt.UTC(), Expires: e.At.UTC(), Authority: e.Authority}
		}
		isFirst = s.Expires.IsZero() || e.At.Before(s.Expires)
		if isFirst {
			s.Expires, s.ExpiringAuthority = e.At.UTC(), e.Authority
		}
		return isFirst
	}
	for i := range t.Certificates { // a program may give several; the first that ends is the one to renew
		pair := &t.Certificates[i]
		leaf := pair.Leaf
		if leaf == nil && len(pair.Certificate) > 0 {
			leaf, _ = x509.ParseCertificate(pair.Certificate[0])
		}
		if leaf == nil {
			continue
		}
		for _, e := range append([]config.Expiry{config.LeafExpiry(leaf)}, config.ChainExpiries(pair)...) {
			if count(e) {
				s.Certificate = config.CertificateNames(leaf)
			}
		}
	}
	count(clients)
	return s
}

// storageText says why the state directory keeps the daemon out of every configuration; empty if it does not. Each
// start begins with a write, which is a fault only if it fails, or lasts until the daemon refuses clients.
func storageText(st *node.Status, dir string, lastError *string) string {
	isFirstWrite := st.Membership == membership.StateStarting && !st.Unserved && lastError == nil
	if !st.Unstored || isFirstWrite {
		return ""
	}
	why := "a write to disk is taking too long"
	if lastError != nil {
		why = *lastError
	}
	return fmt.Sprintf("the daemon cannot write to its state directory %s, so it has left the membership: %s", dir, why)
}

// notReady says why the daemon cannot serve clients at the moment; empty if it can.
func notReady(st *node.Status, drain *api.DrainState) string {
	switch {
	case drain != nil:
		return "draining: the daemon accepts no new clients"
	case st.Membership == membership.StateLeaving || st.Membership == membership.StateLeft:
		return "leaving"
	case st.Membership == membership.StateStarting && st.Unstored:
		return "starting: the daemon is writing to its state directory"
	case st.Membership != membership.StateOperational:
		return "agreeing on a membership: " + st.Membership.String()
	case st.GroupState != groups.Stable:
		return "exchanging the state of groups: " + st.GroupState.String()
	case st.IsReaching:
		return "starting: groups wait until the daemon has reached its peers"
	}
	return ""
}
