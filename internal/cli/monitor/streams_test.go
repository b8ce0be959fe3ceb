// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"errors"
	"net/netip"
	"regexp"
	"strings"
	"testing"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/server/host"
	"evensong/internal/server/streams"
)

func TestStatusOfStreams(t *testing.T) {
	now := time.Now()
	end := now.Add(49 * time.Hour)
	failure := &streams.Error{Fault: streams.FaultCertificate, Cause: errors.New("name \x1b[2J\nevil\t\xff")}
	s := &api.Status{
		Transport: "tcp", Host: api.HostState{SendsDropped: 7},
		PeerTLS: &api.TLSState{Certificate: "ring", Expires: end, Warning: api.ExpiryWarning{Expires: end}},
		Streams: &api.Streams{Address: "10.0.0.1:4803", Rejected: 5, Peers: []api.Stream{
			{Name: "b", Address: "10.0.0.2:4803", Up: true, Dials: 2, QueuedBytes: 30, Drops: 7},
			{Address: "10.0.0.3:4803", Dials: 9, Dial: host.DescribeDial(netip.AddrPort{}, failure)},
		}},
	}
	s.Streams.Peers[0].Announced = "10.0.0.9:4803"
	var long, short strings.Builder
	r := &Report{Status: s, when: now}
	writeStatus(&long, 500, r)
	writeSummary(&short, 500, r)
	const trouble = "cannot connect to 10.0.0.3:4803: name \\u001b[2J evil \ufffd; "
	ends := `the peer certificate "ring" ends on ` + end.UTC().Format(time.DateOnly)
	for out, parts := range map[string][]string{
		long.String(): {
			"tcp; daemons dial 10.0.0.1:4803; connections rejected 5", "certificate for ring until", ends,
			"b at 10.0.0.2:4803: up, dials 2, 30 bytes queued, drops 7; announces 10.0.0.9:4803\n",
			"10.0.0.3:4803: down, dials 9, 0 bytes queued, drops 0; last error (certificate): name", trouble,
		},
		short.String(): {trouble, "PeerCA", ends, "the queue of a stream was full"},
	} {
		for _, want := range parts {
			if !strings.Contains(out, want) {
				t.Errorf("no %q in\n%s", want, out)
			}
		}
		if word := regexp.MustCompile("buffer|batches|packet size|\x1b").FindString(out); word != "" {
			t.Errorf("%q in\n%s", word, out)
		}
	}
	out := statusOf(&Report{Status: &api.Status{}})
	if strings.Contains(out, "transport") || !strings.Contains(out, "packet size") {
		t.Errorf("a status without a transport:\n%s", out)
	}
}
