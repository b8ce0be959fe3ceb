// SPDX-License-Identifier: Apache-2.0

package access

import "slices"

// A CertName is the name in a client's verified certificate. The zero value means none.
type CertName struct {
	Text     string // for Principal.Cert
	IsCommon bool   // Text is the common name, not an alternative name
	IsBlank  bool   // the certificate is verified, but has no name
}

// User returns the name for etcd's roles. As in etcd, only a common name counts: a host's name is no user.
func (c CertName) User() string {
	if !c.IsCommon {
		return ""
	}
	return c.Text
}

// ForAnyName returns rules for a client that has passed a method with an unknown name. They permit everything that r
// permits for at least one name. The receiver may be nil.
func (r *Rules) ForAnyName() *Rules {
	if r.Empty() {
		return nil
	}
	out := &Rules{Deny: r.Deny}
	for _, rule := range r.List {
		if rule.Allow || len(rule.Name)+len(rule.User) == 0 {
			rule.Name, rule.User = nil, nil
			out.List = append(out.List, rule)
		}
	}
	return out
}

// NeedCredentials reports whether the rules let no client over TCP both read and change a space without a certificate
// or the method with passwords. Addresses are no credentials. The client has no private name. The receiver may be nil.
func (r *Rules) NeedCredentials(space, passwords string) bool {
	if r.Empty() {
		return false
	}
	isOpen := func(at Point) bool {
		for i := range r.List {
			rule := &r.List[i]
			names, decides := rule.names(at)
			switch {
			case !rule.Points.Has(at) || !decides || len(names) > 0 && !matchAny(names, space):
			case len(rule.Name)+len(rule.Cert)+len(rule.UID) > 0 || slices.Equal(rule.Method, []string{passwords}):
			case len(rule.User) > 0 && !matchAny(rule.User, ""):
			case len(rule.From) > 0 && !slices.ContainsFunc(rule.From, func(f From) bool { return f.Net.IsValid() }):
			case rule.Allow:
				return true
			case len(rule.From) == 0: // it refuses all that remain, or all that use no password
				return false
			}
		}
		return !r.Deny && !at.ofSpace()
	}
	return !isOpen(Open) || !isOpen(Read) || !isOpen(Change)
}

// Demands are the credentials that a daemon's port for etcd's clients demands.
type Demands struct {
	Certificate bool
	Password    bool
	ByRules     bool // see NeedCredentials
}

// Any reports whether the port demands any credentials.
func (d Demands) Any() bool { return d != Demands{} }

// Admits reports whether a client may use a space that needs credentials. With rules, a rule must allow that, and the
// client's private name counts only if the client has proved it. Without rules, the client must meet the demands of
// this daemon. The receiver may be nil.
func (r *Rules) Admits(p Principal, at Point, space string, d Demands) bool {
	if r.Empty() {
		lacksCertificate := d.Certificate && p.Cert == ""
		lacksPassword := d.Password && p.Name == ""
		return d.Any() && !lacksCertificate && !lacksPassword
	}
	if p.User != p.Name && p.User != p.Cert {
		p.User = ""
	}
	ok, _ := r.For(&p).May(at, []byte(space))
	return ok
}
