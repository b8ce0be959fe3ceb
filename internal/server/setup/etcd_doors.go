// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"fmt"
	"net/netip"
	"slices"

	"evensong/internal/admin/api"
	"evensong/internal/proto/access"
	"evensong/internal/proto/update"
	"evensong/internal/server/config"
)

// etcdDoors returns the ways by which clients without credentials still reach etcd's keys at daemon self, when any
// daemon demands credentials.
func (p *parts) etcdDoors(c *config.Config, self int) (doors []api.Door) {
	d := p.node.Session.EtcdDemands
	isLoopback := c.Daemons[self].Addr.Addr().IsLoopback()
	hasPeers := len(c.Daemons) > 1 || !c.Ranked
	if c.Local.KeyFile == "" && p.keys == nil && hasPeers && !isLoopback {
		doors = append(doors, api.Door{
			Text: "the daemons have no cluster key, so other machines can read etcd's keys from their traffic, " +
				"or forge it",
			Next:        "set ClusterKeyFile at all daemons",
			PassesRoles: true,
		})
	}
	if d.Password {
		return doors
	}
	rules := p.access.Rules
	if !rules.Empty() {
		return append(doors, openRules(c, rules)...)
	}
	list, _ := config.ParseEtcdListen(c.Etcd.Listen)
	for _, a := range list {
		switch {
		case !a.TLS && a.Host != "" && a.IsLoopback():
			doors = append(doors, api.Door{
				Text: fmt.Sprintf("each user of this machine can read and change etcd's keys at %s", a.URL()),
				Next: "if they must not, remove that address from EtcdListen, or enable etcd's authentication",
			})
		case !d.Any():
			doors = append(doors, api.Door{
				Text: fmt.Sprintf("%s demands no credentials, unlike the port of another daemon, so it refuses its clients",
					a.URL()),
				Next: "give all daemons the same settings for certificates and passwords",
			})
		}
	}
	return append(doors, otherDoors(c, self)...)
}

// openRules returns a door for each rule that gives etcd's keys to a client without credentials.
func openRules(c *config.Config, rules *access.Rules) (doors []api.Door) {
	for i := range rules.List {
		rule := &rules.List[i]
		opens := func(p access.Principal) bool {
			j := rules.For(&p)
			mayOpen, _ := j.May(access.Open, nil)
			_, reads := j.May(access.Read, []byte(update.StoreSpace))
			_, changes := j.May(access.Change, []byte(update.StoreSpace))
			return mayOpen && (reads == rule || changes == rule)
		}
		if rule.Allow && slices.ContainsFunc(strangers(c, rule), opens) {
			doors = append(doors, api.Door{
				Text: fmt.Sprintf("a rule gives etcd's keys to clients without credentials: %v", rule),
				Next: "add cert=NAME, name=NAME or uid=0 to it, or list only other spaces with space=",
			})
		}
	}
	return doors
}

// strangers returns clients without credentials, one from each place that a rule can fit.
func strangers(c *config.Config, rule *access.Rule) (list []access.Principal) {
	methods := []string{"NULL", "IP"}
	if hasOpenSocket(c) {
		list = append(list, access.Principal{Methods: methods})
	}
	addrs := []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1})}
	if !needsCertificates(c) {
		addrs = append(addrs, netip.AddrFrom4([4]byte{192, 0, 2, 1}))
		for _, from := range rule.From {
			addrs = append(addrs, from.Net.Addr())
		}
	} else if !hasPlainAddress(c) {
		return list
	}
	for _, addr := range addrs {
		if addr.IsValid() {
			list = append(list, access.Principal{Addr: addr, Methods: methods})
		}
	}
	return list
}

// needsCertificates reports whether all clients of the native port need a certificate.
func needsCertificates(c *config.Config) bool {
	return c.TLS.Required && c.TLS.ClientCAFile != "" && c.TLS.ClientAuth != "optional"
}

// hasOpenSocket reports whether each local user can connect to a Unix socket.
func hasOpenSocket(c *config.Config) bool {
	hasSocket := c.Local.UnixSockets == nil || len(c.Local.UnixSockets) > 0
	return hasSocket && (c.Local.UnixMode == 0 || c.Local.UnixMode&0o002 != 0)
}

// otherDoors returns the doors to groups and other spaces, for a daemon without rules and without passwords.
func otherDoors(c *config.Config, self int) (doors []api.Door) {
	listen, _ := listenAddrs(c, c.Daemons[self])
	isReached, _ := reachOf(listen)
	if isReached && !needsCertificates(c) {
		doors = append(doors, api.Door{
			Text: fmt.Sprintf("at %s, other machines can use groups without credentials, "+
				"and the daemons' hosts also all spaces but etcd's", ports(listen)),
			Next:        "if they must not, set TLSClientCA and TLSRequired = true",
			PassesRoles: true, SparesKeys: true,
		})
	}
	if hasOpenSocket(c) {
		doors = append(doors, api.Door{
			Text:        "at the Unix socket, each local user can use groups and all spaces but etcd's",
			Next:        "if they must not, set UnixSocketMode = 0600",
			PassesRoles: true, SparesKeys: true,
		})
	}
	return doors
}

func hasPlainAddress(c *config.Config) bool {
	list, _ := config.ParseEtcdListen(c.Etcd.Listen)
	return slices.ContainsFunc(list, func(a config.EtcdAddress) bool { return !a.TLS })
}

// guardProblems returns the warnings and notices for a daemon whose own port demands credentials.
func (p *parts) guardProblems(c *config.Config, self int) (out []config.Problem) {
	for _, door := range p.etcdDoors(c, self) {
		problem := config.Problem{Severity: config.Warning, Text: door.Text, Hint: door.Next}
		if door.SparesKeys {
			problem.Severity = config.Notice
		}
		out = append(out, problem)
	}
	rules := p.access.Rules
	if rules.Empty() {
		return out
	}
	for i := range rules.List {
		rule := &rules.List[i]
		isForStore := len(rule.Group) == 0 && rule.Points&access.SpacePoints != 0 &&
			(len(rule.Space) == 0 || slices.ContainsFunc(rule.Space, isStoreSpace))
		if rule.Allow && isForStore && len(rule.User) > 0 {
			out = append(out, config.Problem{
				Severity: config.Warning, Hint: "write name= for a password, or cert= for a certificate",
				Text: fmt.Sprintf("user= opens etcd's keys only to a client that also proves that name: %v", rule),
			})
		}
	}
	return out
}

func isStoreSpace(p access.Pattern) bool { return access.Match(p, update.StoreSpace) }
