// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// judgeURLs reports daemons that advertise the same URL to etcd's clients.
func judgeURLs(daemons []Daemon) (out []Finding) {
	names := map[string][]string{} // by URL
	for _, d := range daemons {
		if d.status != nil && d.status.Host.EtcdURL != "" {
			url := d.status.Host.EtcdURL
			names[url] = append(names[url], d.Name)
		}
	}
	for _, url := range slices.Sorted(maps.Keys(names)) {
		if len(names[url]) > 1 {
			out = append(out, Finding{
				Daemon: strings.Join(names[url], ", "),
				Text: fmt.Sprintf("these members advertise the same URL %s, "+
					"so etcd's clients that follow the member list cannot reach each of them", url),
				Next: "give each daemon an address of its own in EtcdListen or EtcdAdvertise, and restart it",
			})
		}
	}
	return out
}
