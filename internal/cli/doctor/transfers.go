// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"
	"slices"

	"evensong/internal/admin/ping"
)

// judgeTransfers reports the daemons that answer pings, but whose TCP port would fail a transfer of a disk machine.
func judgeTransfers(daemons []Daemon, format Format) (out []Finding) {
	type failure struct{ to, address, fault string }
	var failures []failure
	dialers, firstError := map[failure][]string{}, map[failure]string{}
	for _, d := range daemons {
		for _, p := range d.Paths {
			if p.Transfers == nil || p.Transfers.Fault == "" || p.Name != p.To || hasNoStream(&p) {
				continue // the other faults of a path have their own findings
			}
			f := failure{p.To, p.Transfers.Address, p.Transfers.Fault}
			if !slices.Contains(failures, f) {
				failures, firstError[f] = append(failures, f), p.Transfers.Error
			}
			dialers[f] = append(dialers[f], d.Name)
		}
	}
	for _, f := range failures {
		port := portOf(f.address)
		text := fmt.Sprintf("the stores of disk machines at %s cannot copy from this daemon's TCP port %s, so a "+
			"transfer would fail: %s", format.list(dialers[f]), port, firstError[f])
		next := "permit or forward that port between all members, also if the ring uses UDP. With ufw: ufw allow " +
			"proto tcp to any port " + port + ". If the program sets Config.Streams, check its listener and its Dial"
		if f.fault == ping.DialNoDaemon {
			next = "another program or a proxy answers at " + f.address + ". Forward that TCP port to the daemon"
		}
		out = append(out, Finding{Daemon: f.to, Text: text, Next: next})
	}
	return out
}
