// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"evensong/internal/admin/api"
	"evensong/internal/proto/advice"
	"evensong/internal/proto/data"
	"evensong/internal/shared/termsafe"
)

// judgeUsers reports an unfinished import, and names that both etcd and the password file have. It skips a daemon at
// which updates wait, because its users can be stale.
func judgeUsers(s *api.Status) (out []Finding) {
	d := &s.Data
	if !d.Commits {
		return nil
	}
	if d.UnfinishedImport {
		out = append(out, Finding{
			Text: "an unfinished import has closed etcd's keys to clients without a login. Keys can be missing",
			Next: "unless the import still runs, " + advice.FinishImport.String() +
				". To keep the keys as they are, find the role " + data.ImportMark + "-* with " +
				`"etcdctl --user root role list", and run: etcdctl --user root role delete ROLE`,
			Failure: true,
		})
	}
	if len(d.AmbiguousUsers) > 0 {
		var names []string
		for _, name := range d.AmbiguousUsers {
			names = append(names, termsafe.Name(name))
		}
		out = append(out, Finding{
			Text: "both the password file and etcd have these users: " + strings.Join(names, ", ") +
				". At the port for clients, the file's password gives the rights of etcd's user",
			Next: "rename or remove them in the password file, and run on that host: evensong monitor reload",
		})
	}
	return out
}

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
