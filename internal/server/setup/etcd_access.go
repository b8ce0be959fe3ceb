// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/access"
	"evensong/internal/proto/session"
	"evensong/internal/proto/update"
	"evensong/internal/server/config"
)

// The refusals of EtcdAccess.
var (
	ErrEtcdDenied    = errors.New("refused")
	ErrEtcdAnonymous = errors.New("refused without a password")
)

// An EtcdClient is the sender of a call.
type EtcdClient struct {
	Addr     netip.Addr
	Cert     access.CertName
	Name     string // the user whose password it has proved
	IsInFile bool   // Name is a user of the password file, and not of the store
	HasUsers bool   // the store may have users that can log in

	Secure   bool // its listener has TLS
	Loopback bool // its listener is plain, and the operator has given it a loopback address
}

// EtcdAccess applies the daemon's authentication methods and access rules to etcd's clients. It does not change: a
// reload replaces it.
type EtcdAccess struct {
	// Guarded says that clients need credentials to read or to change keys.
	Guarded bool
	// Replaced is closed when a reload has replaced this value.
	Replaced chan struct{}
	// Secrets are for tokens. The first one signs.
	Secrets [][]byte
	// TokenTime is how long an unused token stays valid.
	TokenTime time.Duration

	access   *config.Access
	demands  access.Demands
	password *session.AuthMethod // nil: there are no passwords
	anyName  *access.Rules       // the rules for a client that may still prove any name
	needsTLS bool                // TLSRequired is set
}

// Access returns the methods and rules that are in force.
func (p *EtcdPort) Access() *EtcdAccess { return p.access.Load() }

func etcdTokenTime(c *config.Config) time.Duration {
	return cmp.Or(c.Etcd.TokenTime, config.DefaultEtcdTokenTime)
}

func newEtcdAccess(c *config.Config, from *parts) *EtcdAccess {
	a := &EtcdAccess{Replaced: make(chan struct{}), access: from.access, Secrets: [][]byte{nil}}
	a.TokenTime = etcdTokenTime(c)
	a.needsTLS = from.node.Session.TLSRequired
	if from.keys != nil {
		a.Secrets = from.keys.Derive("evensong etcd tokens")
	}
	a.password = passwordMethod(a.access)
	a.anyName = a.access.Rules.ForAnyName()
	a.demands = from.node.Session.EtcdDemands
	a.Guarded = a.demands.Any()
	return a
}

// passwordMethod returns the method with passwords; nil: there is none.
func passwordMethod(a *config.Access) *session.AuthMethod {
	i := slices.IndexFunc(a.Methods, func(m session.AuthMethod) bool { return m.CredentialBytes > 0 })
	if i < 0 {
		return nil
	}
	return &a.Methods[i]
}

// etcdDemands returns the credentials that a port demands. listen is its EtcdListen.
func (p *parts) etcdDemands(listen string) (d access.Demands) {
	list, err := config.ParseEtcdListen(listen)
	if err != nil { // there is no port
		return d
	}
	hasTLS := slices.ContainsFunc(list, func(a config.EtcdAddress) bool { return a.TLS })
	c := p.certificate.Config()
	d.Certificate = hasTLS && c != nil && c.ClientAuth == tls.RequireAndVerifyClientCert
	needsNone := func(m session.AuthMethod) bool { return m.CredentialBytes == 0 && !m.Unlisted }
	password := passwordMethod(p.access)
	d.Password = password != nil && (password.Required || !slices.ContainsFunc(p.access.Methods, needsNone))
	d.ByRules = p.access.Rules.NeedCredentials(update.StoreSpace, config.MethodPassword)
	return d
}

// HasPasswords reports whether the daemon has a password file.
func (a *EtcdAccess) HasPasswords() bool { return a.password != nil }

// PasswordHash returns the hash of a user in the password file; empty: there is no such user.
func (a *EtcdAccess) PasswordHash(name string) string { return a.access.PasswordHash(name) }

// Admit checks a call that needs no token and touches no key, such as Authenticate. It refuses only clients that no
// password would help.
func (a *EtcdAccess) Admit(c EtcdClient) error {
	err := a.judge(a.access.Rules, c, "", access.Open)
	if err != nil && a.hasLogins(c) {
		return a.judge(a.anyName, c, "?", access.Open)
	}
	return err
}

func (a *EtcdAccess) hasLogins(c EtcdClient) bool { return a.password != nil || c.HasUsers }

// Authorize checks a call that reads or changes keys. The error says why the call is refused, for the log. isAdmitted
// says that the client also passes the guard of another daemon's port.
func (a *EtcdAccess) Authorize(c EtcdClient, at access.Point) (isAdmitted bool, err error) {
	err = a.judge(a.access.Rules, c, c.Name, at)
	if err == nil {
		return a.Guarded || !a.access.Rules.Empty() || c.Loopback || c.IsInFile, nil
	}
	if c.Name == "" && a.hasLogins(c) && a.judge(a.anyName, c, "?", at) == nil {
		return false, fmt.Errorf("%w: %w", ErrEtcdAnonymous, err)
	}
	return false, err
}

// judge treats a call as a session that opens and makes one request. name is the user whose password the client has.
func (a *EtcdAccess) judge(rules *access.Rules, c EtcdClient, name string, at access.Point) error {
	if a.needsTLS && !c.Secure && !c.Loopback {
		return fmt.Errorf("%w: TLSRequired is set; restart the daemon with https:// in EtcdListen", ErrEtcdDenied)
	}
	if a.demands.Certificate && !c.Secure && !c.Loopback {
		return fmt.Errorf("%w: TLSClientCA is set, so clients of other machines need an https:// address", ErrEtcdDenied)
	}
	var room [3]string
	passed, err := a.pass(room[:0], c.Addr, name)
	if err != nil || rules.Empty() {
		return err
	}
	j := rules.For(&access.Principal{User: name, Addr: c.Addr, Methods: passed, Name: name, Cert: c.Cert.Text})
	for _, point := range []access.Point{access.Open, at} {
		switch ok, by := j.May(point, []byte(update.StoreSpace)); {
		case ok:
		case by != nil:
			return fmt.Errorf("%w: %v", ErrEtcdDenied, by)
		case point == access.Open:
			return fmt.Errorf("%w: no rule allows open, and AccessControlPolicy is DENY", ErrEtcdDenied)
		default:
			return fmt.Errorf("%w: no rule allows %v space=%s", ErrEtcdDenied, point, update.StoreSpace)
		}
	}
	return nil
}

// pass appends the methods that a client passes. etcd's clients cannot choose methods. So they get all that they pass,
// but NULL only if they need it: a rule may refuse clients that have used it.
func (a *EtcdAccess) pass(passed []string, addr netip.Addr, name string) ([]string, error) {
	chosen, null := false, len(a.access.Methods) == 0
	for i := range a.access.Methods {
		switch m := &a.access.Methods[i]; {
		case m.Check == nil && !m.Required:
			null = true
		case m.Check == nil, m == a.password && name != "", m != a.password && m.Check(addr, nil):
			passed, chosen = append(passed, m.Name), chosen || !m.Unlisted
		case m.Required:
			return nil, fmt.Errorf("%w: the client fails the required method %s", ErrEtcdDenied, m.Name)
		}
	}
	switch {
	case chosen:
		return passed, nil
	case null:
		return append(passed, session.Null().Name), nil
	}
	return nil, fmt.Errorf("%w: the client passes none of AllowedAuthMethods", ErrEtcdDenied)
}
