// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"evensong/internal/proto/access"
	"evensong/internal/proto/data"
	"evensong/internal/proto/session"
	"evensong/internal/server/config"
)

// The refusals of EtcdAccess.
var (
	ErrEtcdDenied    = errors.New("refused")
	ErrEtcdAnonymous = errors.New("refused without a password")
	ErrEtcdToken     = errors.New("the token is invalid")
)

// An EtcdClient is the sender of a call.
type EtcdClient struct {
	Addr  netip.Addr
	Cert  string // the name in its verified certificate
	Token string // of EtcdPort.Authenticate

	Secure   bool // its listener has TLS
	Loopback bool // its listener is plain, and bound to a loopback address
}

// EtcdAccess applies the daemon's authentication methods and access rules to etcd's clients. It does not change: a
// reload replaces it.
type EtcdAccess struct {
	// Guarded says that clients need credentials to read or to change keys.
	Guarded bool
	// Replaced is closed when a reload has replaced this value.
	Replaced chan struct{}

	access   *config.Access
	password *session.AuthMethod // nil: there are no passwords
	anyName  *access.Rules       // the rules for a client that may still prove any name
	secrets  [][]byte            // for tokens; the first one signs
	needsTLS bool                // TLSRequired is set
}

// Access returns the methods and rules that are in force.
func (p *EtcdPort) Access() *EtcdAccess { return p.access.Load() }

// setAccess puts the settings of a start or a reload in force.
func (p *EtcdPort) setAccess(from *parts) {
	if old := p.access.Swap(newEtcdAccess(from, p.HasTLS())); old != nil {
		close(old.Replaced)
	}
}

func newEtcdAccess(from *parts, secure bool) *EtcdAccess {
	a := &EtcdAccess{Replaced: make(chan struct{}), access: from.access, secrets: [][]byte{nil}}
	a.needsTLS = from.node.Session.TLSRequired
	if from.keys != nil {
		a.secrets = from.keys.Derive("evensong etcd tokens")
	}
	anonymous := len(a.access.Methods) == 0
	for i := range a.access.Methods {
		if m := &a.access.Methods[i]; m.CredentialBytes > 0 {
			a.password = m
		} else if !m.Unlisted {
			anonymous = true
		}
	}
	rules := a.access.Rules
	if a.anyName = rules; a.password != nil {
		a.anyName = rules.ForAnyName()
	}
	c := from.certificate.Config()
	a.Guarded = secure && c != nil && c.ClientAuth == tls.RequireAndVerifyClientCert ||
		a.password != nil && (a.password.Required || !anonymous) ||
		rules.NeedCredentials(data.StoreSpace, config.MethodPassword)
	return a
}

// HasPasswords reports whether clients can authenticate with a name and a password.
func (a *EtcdAccess) HasPasswords() bool { return a.password != nil }

// Authenticate checks a password, and returns a token, or nothing for a wrong one. The error is that of the checker.
//
// A token is the name with a MAC of it. The key comes from the password's hash and from the cluster key, if there is
// one. So daemons store nothing, all of them accept the token, and it ends with the password.
func (p *EtcdPort) Authenticate(ctx context.Context, from netip.Addr, name, password string) (string, error) {
	a := p.Access()
	right, err := p.Host.Passwords().Check(ctx, from, name, a.access.PasswordHash(name), password)
	if !right {
		return "", err
	}
	return a.token(name, a.secrets[0]), nil
}

func (a *EtcdAccess) token(name string, secret []byte) string {
	mac := hmac.New(sha256.New, slices.Concat(secret, []byte(a.access.PasswordHash(name))))
	mac.Write([]byte("evensong etcd token for " + name))
	return base64.RawURLEncoding.EncodeToString(append(mac.Sum(nil), name...))
}

// nameIn returns the name that a token proves; empty: it is invalid.
func (a *EtcdAccess) nameIn(token string) string {
	b, err := base64.RawURLEncoding.DecodeString(token)
	if err != nil || len(b) <= sha256.Size {
		return ""
	}
	name := string(b[sha256.Size:])
	signed := func(secret []byte) bool { return hmac.Equal([]byte(token), []byte(a.token(name, secret))) }
	if !slices.ContainsFunc(a.secrets, signed) || a.access.PasswordHash(name) == "" {
		return ""
	}
	return name
}

// Admit checks a call that needs no token and touches no key, such as Authenticate or MemberList. It refuses only
// clients that no password would help.
func (a *EtcdAccess) Admit(c EtcdClient) error {
	if a.password == nil {
		return a.judge(a.access.Rules, c, "", access.Open)
	}
	if a.judge(a.access.Rules, c, "", access.Open) == nil {
		return nil
	}
	return a.judge(a.anyName, c, "?", access.Open)
}

// Authorize checks a call that reads or changes keys. The error says why the call is refused, for the log.
func (a *EtcdAccess) Authorize(c EtcdClient, at access.Point) error {
	name := ""
	if c.Token != "" && a.password != nil { // as in etcd, a token is harmless where none is needed
		if name = a.nameIn(c.Token); name == "" {
			return ErrEtcdToken
		}
	}
	err := a.judge(a.access.Rules, c, name, at)
	if err != nil && name == "" && a.password != nil && a.judge(a.anyName, c, "?", at) == nil {
		return fmt.Errorf("%w: %w", ErrEtcdAnonymous, err)
	}
	return err
}

// judge treats a call as a session that opens and makes one request. name is the user whose password the client has.
func (a *EtcdAccess) judge(rules *access.Rules, c EtcdClient, name string, at access.Point) error {
	if a.needsTLS && !c.Secure && !c.Loopback {
		return fmt.Errorf("%w: TLSRequired is set; restart the daemon with https:// in EtcdListen", ErrEtcdDenied)
	}
	var room [3]string
	passed, err := a.pass(room[:0], c.Addr, name)
	if err != nil || rules.Empty() {
		return err
	}
	j := rules.For(&access.Principal{User: name, Addr: c.Addr, Methods: passed, Name: name, Cert: c.Cert})
	for _, point := range []access.Point{access.Open, at} {
		switch ok, by := j.May(point, []byte(data.StoreSpace)); {
		case ok:
		case by != nil:
			return fmt.Errorf("%w: %v", ErrEtcdDenied, by)
		case point == access.Open:
			return fmt.Errorf("%w: no rule allows open, and AccessControlPolicy is DENY", ErrEtcdDenied)
		default:
			return fmt.Errorf("%w: no rule allows %v space=%s", ErrEtcdDenied, point, data.StoreSpace)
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
