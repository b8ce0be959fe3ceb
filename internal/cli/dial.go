// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"evensong/client"
)

// Options are the options of a session, from flags, environment and defaults.
type Options struct {
	// Address is the daemon's, as for client.Dial, or a list with commas, of which the first daemon that accepts the
	// session is used. A host may lack its port. Empty means the daemon on this machine.
	Address string
	// Name is the private name. If it is empty, or with Random, the daemon chooses one.
	Name   string
	Random bool
	// Named is set for programs with a default name. Their flag -r lets the daemon choose one. Other programs let the
	// daemon choose unless -u is given.
	Named bool
	// Long is set if the command has selected the Evensong protocol, because the Spread protocol forbids a name.
	Long bool
	// Login and Password are for daemons that require method PWORD; empty Login means method NULL.
	Login, Password string
	TLS
	// Timeout bounds connecting. Zero means DefaultTimeout.
	Timeout time.Duration
	// Verbose adds protocol codes and causes to errors.
	Verbose bool
}

// Defaults of the program and of Spread's.
const (
	DefaultName    = "user"
	DefaultTimeout = 5 * time.Second
)

// Dial opens a session with these options. The caller can add further ones with more.
func Dial(ctx context.Context, o Options, more ...client.Option) (*client.Conn, error) {
	return o.Connect(ctx, more...)
}

// Connect is like Dial, and stores the address of the connected daemon in o.
func (o *Options) Connect(ctx context.Context, more ...client.Option) (*client.Conn, error) {
	var errs []error
	for _, address := range Addresses(o.Address) {
		one := *o
		one.Address = address
		conn, err := dialOne(ctx, one, more...)
		if err == nil {
			o.Address = address
			return conn, nil
		}
		errs = append(errs, err)
		if ctx.Err() != nil {
			break
		}
	}
	return nil, errors.Join(errs...)
}

func dialOne(ctx context.Context, o Options, more ...client.Option) (*client.Conn, error) {
	opts, err := o.Client()
	if err != nil {
		return nil, err
	}
	opts = append(opts, more...)
	conn, err := client.Dial(ctx, o.Address, opts...)
	if OffersIP(err) {
		return client.Dial(ctx, o.Address, append(opts, client.WithAuth(client.AuthIP()))...)
	}
	return conn, err
}

// Patience is Timeout, or its default.
func (o Options) Patience() time.Duration { return cmp.Or(max(o.Timeout, 0), DefaultTimeout) }

// Client converts the options to those of the client library. The address must not be a list.
func (o Options) Client() ([]client.Option, error) {
	if o.Random {
		o.Name = ""
	}
	opts := []client.Option{client.WithName(o.Name), client.WithConnectTimeout(o.Patience())}
	if o.Login != "" {
		opts = append(opts, client.WithAuth(client.AuthPassword(o.Login, o.Password)))
	}
	secure, err := o.TLS.options(o.Address)
	if err != nil {
		return nil, err
	}
	return append(opts, secure...), nil
}

// OffersIP reports whether a session failed only because the daemon authenticates clients by their IP address. The
// client must then choose the method IP, which needs no credentials.
func OffersIP(err error) bool {
	if all, ok := err.(interface{ Unwrap() []error }); ok && slices.ContainsFunc(all.Unwrap(), OffersIP) {
		return true // one of several addresses
	}
	e, ok := errors.AsType[*client.Error](err)
	return ok && e.Reason == "wants-ip"
}

// adviceForGo has the endings of client.Error.Detail that advise Go programs. Users of commands get a hint instead.
// That released field is a finished sentence, in which no name follows the advice.
var adviceForGo = []string{
	"; add that authority to RootCAs in the tls.Config for WithTLS",
	", or set ServerName in the tls.Config for WithTLS",
	"; set Certificates in the tls.Config for WithTLS",
	": see WithTLS",
	"; choose another name, or dial again shortly",
	"; dial another daemon",
}

// Explain adds the exit code and the next step to an error of a session with options o. It removes advice for Go
// programs. It returns an *ExitError, and nil, unchanged.
func Explain(err error, o Options) error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*ExitError](err); ok {
		return e
	}
	e := &ExitError{Code: ExitFailure, Err: err}
	if !o.Verbose {
		e.Err = forCommands{err}
	}
	code, _ := errors.AsType[client.Code](err)
	said, _ := errors.AsType[*client.Error](err)
	if o.Long && said != nil && said.Reason == "other-protocol" {
		return &ExitError{ExitUsage, "use at most 31 characters from '$' to '~' for a group, and 10 for a client",
			errors.New("this daemon speaks only the Spread protocol, which has no names like these")}
	}
	switch code {
	case client.ErrIllegalAddress:
		e.Code = ExitUsage
		_, isUnknownHost := errors.AsType[*net.DNSError](err)
		if isUnknownHost || said == nil || said.Reason == "port" { // other errors have a remedy
			e.Hint = "write the address as PORT (this machine), HOST, HOST:PORT, PORT@HOST or unix:/PATH, with the prefix evensong:// for the Evensong protocol"
		}
	case client.ErrIllegalName:
		e.Code = ExitUsage
		e.Hint = nameHint(said, o)
	case client.ErrIllegalGroup:
		e.Code = ExitUsage
		e.Hint = groupHint(said, o)
	case client.ErrCouldNotConnect:
		e.Hint = "start a daemon there, or choose a different address with -s. \"evensong dev\" starts three daemons for testing"
	case client.ErrNotUnique:
		e.Code = ExitRefused
		e.Hint = otherNameHint(o) + "; a name becomes available again shortly after its session ends"
	case client.ErrQuota:
		e.Code = ExitRefused
		e.Hint = "connect to another daemon with -s. \"evensong status\" shows why this daemon accepts no more sessions"
		if isPostponed(said) {
			e.Hint = "choose another daemon with -s. \"evensong status\" shows whether this daemon has a quorum"
		}
	case client.ErrAuth:
		e.Code = ExitRefused
		e.Hint = cmp.Or(tlsHint(err, &o.TLS), authHint(said, o))
	case client.ErrVersion, client.ErrNoName:
		e.Code = ExitRefused
	case client.ErrConnectionClosed:
		e.Hint = closedHint(err, said)
	}
	return e
}

// isExplained reports whether an error names the broken rule, so that the hint need not. said may be nil.
func isExplained(said *client.Error) bool {
	return said != nil && (said.Detail != "" || said.Err != nil)
}

// otherNameHint says how to get a different private name.
func otherNameHint(o Options) string {
	if o.Named {
		return "choose a different name with -u, or let the daemon choose one with -r"
	}
	return "choose a different name with -u, or omit -u to let the daemon choose one"
}

// nameHint is the hint for an illegal private name.
func nameHint(said *client.Error, o Options) string {
	another := otherNameHint(o)
	switch {
	case !IsNative(o.Address):
		return fmt.Sprintf("use 1 to %d characters from '$' to '~', or an evensong:// address for longer names; %s", client.MaxPrivateName, another)
	case isExplained(said):
		return another
	default:
		return "use at most 253 bytes of UTF-8, together with the daemon's name. The name must not contain # or control characters, and must not begin with !; " + another
	}
}

// groupHint is the hint for an illegal group name. It may be empty.
func groupHint(said *client.Error, o Options) string {
	switch {
	case isExplained(said):
		return ""
	case IsNative(o.Address):
		return "use 1 to 255 bytes of UTF-8 without # and control characters, or a private group such as #name#daemon"
	default:
		return "use 1 to 31 characters from '$' to '~', or a private group such as #name#daemon"
	}
}

// authHint is the hint for a failed authentication.
func authHint(said *client.Error, o Options) string {
	switch {
	case said != nil && said.Reason == "no-password":
		return "this daemon checks no passwords: omit -n and -p, or add PWORD to its AllowedAuthMethods"
	case o.Login != "" && o.Password == "":
		return "set the password with -p, or in EVENSONG_PASSWORD, which other users cannot see"
	case o.Login != "":
		return "check the login (-n) and the password (-p)"
	case said != nil && said.Reason == "wants-password":
		return "set the login with -n, and the password with -p or in EVENSONG_PASSWORD"
	}
	return "read the reason in the daemon's log. The daemon may need a login and a password (-n, -p), or its spread.access_ip may not list this address"
}

// closedHint is the hint for a closed connection.
func closedHint(err error, said *client.Error) string {
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return "a program accepts connections at this address but does not answer; check that the address is the client address of a daemon, usually with port 4803"
	case isWithoutTLS(err):
		return "without TLS, connect to HOST:PORT or evensong://HOST:PORT, and omit --tls, --ca, --cert and --key"
	case said != nil && said.Reason != "" && said.Reason != "other-protocol":
		return "the daemon closed the session; run this command again"
	default: // a killed daemon logs nothing
		return "the connection was lost; check the daemon with \"evensong status\", and read the daemon's log"
	}
}

// RefusedRequest returns the error for a request that the access rules refused.
func RefusedRequest(r *client.Rejected) error {
	return Exit(ExitRefused, fmt.Errorf("the daemon's access rules refused the %v to %s", r.Request, r.GroupName()))
}

// DialOne opens session number i of several, counted from 0. The servers take turns, and names get a number. It returns
// this session's options.
func DialOne(ctx context.Context, o Options, servers []string, i int, more ...client.Option) (*client.Conn, Options, error) {
	o.Address = servers[i%len(servers)]
	if o.Name != "" && i > 0 {
		number := fmt.Sprintf("-%d", i+1)
		o.Name = o.Name[:min(len(o.Name), client.MaxPrivateName-len(number))] + number
	}
	conn, err := Dial(ctx, o, more...)
	if err != nil {
		return nil, o, Explain(err, o)
	}
	return conn, o, nil
}
