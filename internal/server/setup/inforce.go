// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"cmp"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"evensong/internal/admin"
	"evensong/internal/server/config"
	"evensong/internal/server/control"
	"evensong/internal/server/host"
)

// InForce returns the values that a daemon on this machine would use for settings that c leaves open. Keys are those of
// config.Report. self is the index of the daemon. If this machine is none of the daemons, self is negative, and its
// name, addresses and sockets are left out.
func InForce(c *config.Config, self int) (map[string]string, error) {
	rc, m := RingConfig(c), MembershipConfig(c).WithDefaults()
	n, _, err := nodeConfig(c, max(self, 0), cmp.Or(c.Access, &config.Access{}))
	if err != nil {
		return nil, err
	}
	n = n.WithDefaults()
	short := func(d time.Duration) string { return d.Round(time.Microsecond).String() }
	out := map[string]string{
		"TokenTimeout":  short(rc.TokenTimeout),
		"HurryTimeout":  short(rc.TokenRetransmit),
		"JoinTimeout":   short(m.JoinInterval),
		"GatherTimeout": short(m.ConsensusTimeout),
		"FormTimeout":   short(m.CommitTimeout),
		"LookupTimeout": short(m.ProbeInterval),

		"Window":            fmt.Sprint(rc.GlobalWindow),
		"PersonalWindow":    fmt.Sprint(rc.PersonalWindow),
		"AcceleratedWindow": fmt.Sprint(rc.AcceleratedWindow),
		"PacketBytes":       fmt.Sprintf("%d, or more if all daemons receive larger datagrams", rc.PacketBytes+rc.Overhead),

		"EtcdProgressInterval": short(etcdProgress(c)),
		"EtcdTokenTimeout":     short(etcdTokenTime(c)),
		"EtcdMaxRequestBytes":  fmt.Sprint(etcdLimits(c).WriteBytes),
		"EtcdMaxTxnOps":        fmt.Sprint(etcdLimits(c).Ops),

		"max-clients":       fmt.Sprint(sessionLimit(c, c.TLS.CertFile != "")),
		"ClientTimeout":     short(cmp.Or(c.Sessions.Timeout, host.DefaultClientTimeout)),
		"client-bytes":      fmt.Sprint(n.SessionBytes),
		"client-hard-bytes": fmt.Sprint(n.SessionHardBytes),
		"all-client-bytes":  fmt.Sprint(n.QueueMemory),
		"slow-client":       n.SlowPolicy.String(),
		"slow-client-stall": short(n.SessionStall),
		"slow-client-wait":  short(n.SessionWait),
		"max-message":       fmt.Sprint(n.Session.MessageLimit),
	}
	if rc.Tune > 0 {
		top := rc.LargestWindow()
		out["Window"] = fmt.Sprintf("tuned, up to %d", rc.TuneGlobal)
		out["PersonalWindow"] = fmt.Sprintf("tuned, up to %d", top)
		out["AcceleratedWindow"] = fmt.Sprintf("tuned, up to %d", rc.AcceleratedWindow*top/rc.PersonalWindow)
	}
	if self < 0 {
		return out, nil
	}
	d := c.Daemons[self]
	sockets, err := socketsOf(c, self)
	if err != nil {
		return nil, err
	}
	listen, err := listenAddrs(c, d)
	if err != nil {
		return nil, err
	}
	out["name"] = d.Name
	out["bind"] = spaced(sockets.Addrs())
	out["listen"] = cmp.Or(spaced(listen), config.NoSocket)
	out["unix-socket"] = strings.Join(unixPaths(c, clientPort(listen, d.Addr.Port())), " ")
	out["RuntimeDir"] = admin.Dir(c.Local.RuntimeDir)
	etcd, err := etcdAddresses(c, self)
	if err == nil {
		out["EtcdAdvertise"] = etcdURL(c, self, etcd)
	}
	var a control.Config
	a.UseDefaultSocket(c, self)
	out["admin-socket"] = a.Socket
	return out, nil
}

func spaced(list []netip.AddrPort) string {
	words := make([]string, len(list))
	for i, a := range list {
		words[i] = a.String()
	}
	return strings.Join(words, " ")
}
