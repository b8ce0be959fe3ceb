// SPDX-License-Identifier: Apache-2.0

package control

import (
	"slices"

	"evensong/internal/admin/api"
	"evensong/internal/admin/ping"
	"evensong/internal/server/host"
	"evensong/internal/server/streams"
)

// describeStreams fills in the transport, its mutual TLS, and the streams.
func (c *Control) describeStreams(st *state, out *api.Status) {
	cfg := &st.cfg.Streams
	out.Transport = cfg.Mode()
	if !cfg.UsesUDP() {
		out.Host.DatagramPath = ""
		out.Host.ReceiveWanted, out.Host.SendWanted = 0, 0
		out.Windows.PacketLimits = nil
	}
	if own := c.PeerCertificate.Load(); own != nil && cfg.Trust != nil {
		out.PeerTLS = tlsState(own.TLS, own.ClientExpiry(), true)
		out.PeerTLS.ClientCertificates = "required"
	}
	port := c.host.Port()
	if port == nil {
		return
	}
	out.Streams = &api.Streams{
		Address: port.Addr().String(), OfProgram: cfg.Listener != nil, Rejected: port.Rejected.Load(),
		Peers: []api.Stream{},
	}
	for _, s := range st.streams {
		x := api.Stream{
			Address: s.To.String(), Up: s.IsUp, Dial: host.DescribeDial(s.Announced, s.Last),
			Dials: s.Dials, QueuedBytes: s.QueuedBytes, Drops: s.Drops,
		}
		if s.IsLimited {
			x.SegmentBytes = streams.ShortSegment
		}
		if i := slices.IndexFunc(st.targets, func(t ping.Target) bool { return t.Addr == s.To }); i >= 0 {
			x.Name, x.Expected = st.targets[i].Name, true
		}
		out.Streams.Peers = append(out.Streams.Peers, x)
	}
}
