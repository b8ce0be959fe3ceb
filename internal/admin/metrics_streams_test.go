// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/admin/ping"
)

func TestMetricsOfStreams(t *testing.T) {
	refused := ping.Dial{Fault: ping.DialRefused}
	text := metricsOf(t, &fake{status: api.Status{
		Transport: "tcp",
		PeerTLS:   &api.TLSState{Expires: time.Unix(1000, 0), Warning: api.ExpiryWarning{From: time.Unix(750, 0)}},
		Streams: &api.Streams{Rejected: 5, Peers: []api.Stream{
			{Name: "b", Expected: true, Up: true, Dial: refused, Dials: 2, QueuedBytes: 30, Drops: 7},
			{Address: "10.0.0.3:4803", Expected: true, Dial: refused},
			{Address: "10.9.9.9:1", Dial: refused},
		}},
	}})
	for _, want := range []string{
		`transport{transport="tcp"} 1`, "peer_tls 1", "peer_certificate_expiry_seconds 1000", `stream_up{peer="b"} 1`,
		"peer_certificate_warning_seconds 750",
		`stream_up{peer="10.0.0.3:4803"} 0`, `stream_dials_total{peer="b"} 2`, `stream_queued_bytes{peer="b"} 30`,
		`stream_drops_total{peer="b"} 7`, `streams_down{fault="refused"} 1`, "streams_rejected_total 5",
	} {
		if !strings.Contains(text, "\nevensong_"+want+"\n") {
			t.Errorf("no line evensong_%s", want)
		}
	}
	if word := regexp.MustCompile(`10\.9\.9\.9|multicast|offload|receive buffer`).FindString(text); word != "" {
		t.Errorf("the metrics on TCP have %q", word)
	}
}
