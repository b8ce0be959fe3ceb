// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"evensong/internal/admin/api"
)

// largeCluster is a report with the longest names and largest numbers of a daemon. It has all optional parts of a
// status, and the reports of nine other daemons.
func largeCluster() *Report {
	name := func(i int) string { return fmt.Sprintf("long-name-of-host-%d", i) }
	const n = uint64(1e18)
	s := api.Status{
		Name: name(1), Version: "v0.1.0-rc.1", Uptime: api.Duration(9999 * 24 * time.Hour), State: "operational", GroupState: "stable",
		NotReady: "the daemon waits for " + name(2), Daemons: 9, Segments: 3, Leader: name(1), Ring: "123456.ab3b774f", Protocol: "accelerated",
		Primary: "yes", PrimaryReason: "9 of 9 configured daemons", DangerousMonitor: true,
		Partition: &api.PartitionState{Component: 1, Components: map[string]int{}},
	}
	s.Data.Disk = "/var/lib/" + strings.Repeat("evensong", 20) + ": no space left on device"
	s.Order.DeliveredMessages, s.Order.Rounds, s.Packets.Retransmitted, s.Clients.Sessions = n, n, n, 999999
	s.Packets.BytesSent, s.Clients.QueuedBytes, s.Host.SendErrors = n, 1<<30, n
	s.Host.Listen = []string{"[2001:db8:1234:5678:9abc:def0:1234:5678]:4803", "/run/" + strings.Repeat("long/", 30) + "4803"}
	s.GroupAddress = &api.GroupAddress{Address: "[ff02::1234:5678:9abc:def0]:4803", Reason: "being tested", Missing: []string{name(3), name(4)}}
	s.Slow.Sessions = []api.Session{{Name: "#" + strings.Repeat("ü", 200) + "#" + name(1), Slow: true}}
	for i := range 9 {
		s.Members = append(s.Members, api.Member{Name: name(i)})
		s.Partition.Components[name(i)] = i % 3
	}
	s.Changes = []api.Change{{Ring: s.Ring, Members: []string{name(1), name(2)}, Gone: []string{name(3)}, Reason: "the token of " + name(3) + " was lost"}}
	r := &Report{Daemon: s.Name, Status: &s, Delta: &Delta{Seconds: 1, Messages: n}}
	for i := range 9 {
		one := s
		one.Name = name(i)
		r.Cluster = append(r.Cluster, &Report{Daemon: one.Name, Status: &one, Delta: r.Delta})
	}
	r.Cluster[3] = &Report{Daemon: name(3), Error: "daemon " + name(3) + " is not connected; start it, or check the network to its host"}
	return r
}

// TestStatusFits: a status has at most 80 columns, or as many as a narrower terminal.
func TestStatusFits(t *testing.T) {
	r := largeCluster()
	// Terminals cut tables.
	for columns, tables := range map[int]bool{0: true, 200: true, 80: true, 60: false, 10: false} {
		o := Output{Columns: columns, Long: true, rates: true}
		var b strings.Builder
		o.writeReports(&b, []*Report{{Daemon: r.Daemon, Status: r.Status, Delta: r.Delta}})
		if tables {
			table := o
			table.Long = false
			o.writeReports(&b, []*Report{r})
			table.writeReports(&b, r.Cluster)
		}
		for line := range strings.Lines(b.String()) {
			if n := utf8.RuneCountInString(line) - 1; n > o.columns() {
				t.Errorf("terminal with %d columns: %d in %s", columns, n, line)
			}
		}
	}
}

func TestShortNumbers(t *testing.T) {
	for n, want := range map[uint64]string{0: "0", 999999: "999999", 1e6: "1.0M", 9949999: "9.9M", 9950000: "10M", 999499999: "999M",
		999500000: "1.0G", 1e12: "1.0T", 1<<64 - 1: "18E"} {
		if got := short(n); got != want {
			t.Errorf("short(%d) = %s, want %s", n, got, want)
		}
	}
	for d, want := range map[time.Duration]string{0: "0s", 59900 * time.Millisecond: "59s", 61 * time.Second: "1m1s", 25 * time.Hour: "1d1h",
		23*time.Hour + 59*time.Minute: "23h59m", 1000 * 24 * time.Hour: "1000d"} {
		if got := age(api.Duration(d)); got != want {
			t.Errorf("age(%v) = %s, want %s", d, got, want)
		}
	}
}
