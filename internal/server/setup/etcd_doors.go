// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"fmt"
	"net/netip"
	"slices"

	"evensong/internal/admin"
	"evensong/internal/proto/access"
	"evensong/internal/proto/data"
	"evensong/internal/server/config"
)

// etcdDoors returns the ways by which clients without credentials still reach etcd's keys at daemon self, when any
// daemon demands credentials.
func (p *parts) etcdDoors(c *config.Config, self int) (doors []admin.Door) {
	d := p.node.Session.EtcdDemands
	isLoopback := c.Daemons[self].Addr.Addr().IsLoopback()
	hasPeers := len(c.Daemons) > 1 || !c.Ranked
	if c.Local.KeyFile == "" && p.keys == nil && hasPeers && !isLoopback {
		doors = append(doors, admin.Door{
			Text: "the daemons have no cluster key, so other machines can read etcd's keys from their traffic, " +
				"or join them",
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
			doors = append(doors, admin.Door{
				Text: fmt.Sprintf("each user of this machine can read and change etcd's keys at %s", a.URL()),
				Next: "if they must not, remove that address from EtcdListen, or enable etcd's authentication",
			})
		case !d.Any():
			doors = append(doors, admin.Door{
				Text: fmt.Sprintf("%s demands no credentials, unlike the port of another daemon, so it refuses its clients",
					a.URL()),
				Next: "give all daemons the same settings for certificates and passwords",
			})
		}
	}
	return doors
}

// openRules returns a door for each rule that gives etcd's keys to a client without credentials.
func openRules(c *config.Config, rules *access.Rules) (doors []admin.Door) {
	for i := range rules.List {
		rule := &rules.List[i]
		opens := func(p access.Principal) bool {
			j := rules.For(&p)
			mayOpen, _ := j.May(access.Open, nil)
			_, reads := j.May(access.Read, []byte(data.StoreSpace))
			_, changes := j.May(access.Change, []byte(data.StoreSpace))
			return mayOpen && (reads == rule || changes == rule)
		}
		if rule.Allow && slices.ContainsFunc(strangers(c, rule), opens) {
			doors = append(doors, admin.Door{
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
	hasSocket := c.Local.UnixSockets == nil || len(c.Local.UnixSockets) > 0
	isForAll := c.Local.UnixMode == 0 || c.Local.UnixMode&0o002 != 0
	if hasSocket && isForAll {
		list = append(list, access.Principal{Methods: methods})
	}
	addrs := []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1})}
	needsCertificate := c.TLS.Required && c.TLS.ClientCAFile != "" && c.TLS.ClientAuth != "optional"
	if !needsCertificate {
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

func hasPlainAddress(c *config.Config) bool {
	list, _ := config.ParseEtcdListen(c.Etcd.Listen)
	return slices.ContainsFunc(list, func(a config.EtcdAddress) bool { return !a.TLS })
}

// guardProblems returns the warnings and notices for a daemon whose own port demands credentials.
func (p *parts) guardProblems(c *config.Config, self int) (out []config.Problem) {
	for _, door := range p.etcdDoors(c, self) {
		out = append(out, config.Problem{Severity: config.Warning, Text: door.Text, Hint: door.Next})
	}
	rules := p.access.Rules
	if rules.Empty() {
		listen, _ := listenAddrs(c, c.Daemons[self])
		isReached, _ := reachOf(listen)
		if isReached && !p.node.Session.EtcdDemands.Password && !c.TLS.Required {
			out = append(out, config.Problem{
				Severity: config.Notice, Hint: "to close it, set TLSRequired = true",
				Text: fmt.Sprintf("at %s, groups and all spaces but etcd's stay open to clients without a certificate",
					ports(listen)),
			})
		}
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

func isStoreSpace(p access.Pattern) bool { return access.Match(p, data.StoreSpace) }
