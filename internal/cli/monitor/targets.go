// SPDX-License-Identifier: Apache-2.0

// Package monitor has the operator's commands status, members, groups, set, drain and monitor, those for the voters,
// and the menu of Spread's monitor. They send requests to the admin plane of one daemon, which forwards them to the
// others.
package monitor

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"evensong/internal/admin"
	"evensong/internal/admin/api"
	"evensong/internal/cli"
	"evensong/internal/server/config"
)

func usage(format string, a ...any) error {
	return cli.Exit(cli.ExitUsage, fmt.Errorf(format, a...))
}

// Reach chooses the daemons for a command. The zero value chooses those whose admin sockets are in the default
// directory.
type Reach struct {
	// Admin are paths of sockets, HOST:PORT, or names of daemons whose sockets are in Dir. Empty: all sockets in Dir.
	Admin []string
	// Dir is the directory of the admin sockets. Empty: the default directory.
	Dir string
	// TokenFile has the token for daemons on TCP.
	TokenFile string
	// TLS encrypts requests over TCP. CAFile has the certificates to trust, instead of the system's.
	TLS    bool
	CAFile string
	// All adds all daemons of the cluster within reach: by their sockets on this machine, through the selected daemon,
	// or by the admin addresses that it knows.
	All bool
	// LongNames shows daemons by their long names in place of the short forms.
	LongNames bool
	// missing also adds the daemons that cannot be reached. Their errors say why.
	missing bool
	// Timeout is how long one request may take. Zero means five seconds.
	Timeout time.Duration
	// Dial is admin.DialOptions.Dial.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// Target is a daemon that gets requests.
type Target struct {
	Name   string // of the daemon; empty: not known yet
	At     string // path or address of its admin plane, or of the daemon that forwards requests to it
	Client *admin.Client
	via    *admin.Client // client of the daemon that forwards requests to it; nil: none does
}

// isAt reports whether the daemon itself has this admin address.
func (t *Target) isAt(address string) bool {
	return t.via == nil && strings.TrimPrefix(t.At, "unix:") == strings.TrimPrefix(address, "unix:")
}

func (r *Reach) dir() string { return cmp.Or(r.Dir, admin.Dir("")) }

func (r *Reach) timeout() time.Duration { return cmp.Or(r.Timeout, 5*time.Second) }

// Limit returns a context for one request.
func (r *Reach) Limit(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, r.timeout())
}

// request calls a method of a daemon's client with a timeout.
func request[T any](ctx context.Context, timeout time.Duration, call func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return call(ctx)
}

// Statuses asks all targets for their status. A daemon that stays silent is not asked again: its client fails at once.
func (r *Reach) Statuses(ctx context.Context, ts []Target) ([]api.Status, []error) {
	all := make([]api.Status, len(ts))
	errs := make([]error, len(ts))
	admin.Each(len(ts), func(i int) { all[i], errs[i] = request(ctx, r.timeout(), ts[i].Client.Status) })
	for i, t := range ts {
		t.Client.NoteSilence(errs[i])
	}
	return all, errs
}

// direct returns the target for an admin address. here has the daemons on this machine. direct reuses their clients,
// so that a command waits only once for a silent daemon.
func direct(at string, here []Target, o admin.DialOptions) Target {
	i := slices.IndexFunc(here, func(t Target) bool { return t.isAt(at) })
	if i < 0 {
		return Target{At: at, Client: admin.NewClient(at, o)}
	}
	return Target{At: at, Client: here[i].Client}
}

// local returns the daemons with these sockets.
func local(sockets []admin.Socket, o admin.DialOptions) (ts []Target) {
	for _, s := range sockets {
		ts = append(ts, Target{Name: s.Name, At: s.Path, Client: admin.NewClient(s.Path, o)})
	}
	return ts
}

// options returns the options of clients.
func (r *Reach) options() (o admin.DialOptions, err error) {
	o.LongNames = r.LongNames
	o.Dial = r.Dial
	if r.TokenFile != "" {
		if o.Token, err = admin.FirstToken(r.TokenFile); err != nil {
			return o, fmt.Errorf("token file: %w", err)
		}
	}
	if r.TLS || r.CAFile != "" {
		o.TLS = &tls.Config{MinVersion: tls.VersionTLS13}
	}
	if r.CAFile != "" {
		pem, err := os.ReadFile(r.CAFile)
		if err != nil {
			return o, err
		}
		o.TLS.RootCAs, _ = config.ReadAuthorities(r.CAFile, pem) // the handshake reports a missing authority
		if o.TLS.RootCAs == nil {
			return o, fmt.Errorf("%s has no PEM certificate%s", r.CAFile, config.DamageInPEM(pem))
		}
	}
	return o, nil
}

// Targets returns the chosen daemons, each once. There is at least one.
func (r *Reach) Targets(ctx context.Context) ([]Target, error) {
	o, err := r.options()
	if err != nil {
		return nil, err
	}
	sockets := admin.Sockets(r.dir())
	here := local(sockets, o)
	var out []Target
	for _, a := range r.Admin {
		switch {
		case strings.ContainsAny(a, `/\`) || strings.HasPrefix(a, "unix:"), strings.Contains(a, ":") && !isName(sockets, a):
			out = append(out, direct(a, here, o))
		default:
			same := slices.DeleteFunc(slices.Clone(here), func(t Target) bool { return t.Name != config.ShortName(a) })
			// Daemons of different clusters can have the same name. A command for one must not reach another.
			if living := alive(ctx, same); len(living) > 1 {
				return nil, usage("several daemons on this machine are named %q; choose one by its socket: --admin %s", a, strings.Join(places(living), ", or --admin "))
			} else if len(living) == 1 {
				same = living
			}
			if len(same) == 0 { // it may be on another machine
				same = r.member(ctx, a, here)
				if len(same) > 1 {
					return nil, usage("daemons of %d clusters on this machine know a daemon %q; choose one on its own host", len(same), a)
				}
			}
			out = append(out, same...)
			switch {
			case len(sockets) == 0:
				return nil, usage("%q is not a daemon on this machine, the path of a socket, or HOST:PORT: %w", a, admin.Missing(r.Dir))
			case len(same) == 0:
				return nil, usage("%q is not a daemon with an admin socket in %s (%s), the path of a socket, or HOST:PORT", a, r.dir(), found(sockets))
			}
		}
	}
	if len(r.Admin) == 0 {
		out = alive(ctx, slices.Clone(here))
		if len(out) == 0 {
			return nil, admin.Missing(r.Dir)
		}
	}
	if r.All {
		return r.widen(ctx, out, here, o), nil
	}
	return out, nil
}

// places returns the addresses of targets.
func places(ts []Target) (list []string) {
	for _, t := range ts {
		list = append(list, t.At)
	}
	return list
}

// ofOneCluster returns the targets of a command for a whole cluster. It fails if they belong to several clusters: a
// partition of one must not separate daemons of the same names in another.
func (r *Reach) ofOneCluster(ctx context.Context) ([]Target, error) {
	ts, err := r.Targets(ctx)
	if err != nil {
		return nil, err
	}
	places := map[string]string{}
	all, errs := r.Statuses(ctx, ts)
	for i, t := range ts {
		if errs[i] == nil {
			places[all[i].Cluster] = t.At
		}
	}
	if len(places) < 2 {
		return ts, nil
	}
	var list []string
	for cluster, at := range places {
		list = append(list, fmt.Sprintf("--admin %s for cluster %q", at, cluster))
	}
	slices.Sort(list)
	return nil, usage("daemons of %d clusters run on this machine; choose one: %s", len(list), strings.Join(list, ", "))
}

func isName(sockets []admin.Socket, name string) bool {
	return slices.ContainsFunc(sockets, func(s admin.Socket) bool { return s.Name == config.ShortName(name) })
}

func found(sockets []admin.Socket) string {
	var names []string
	for _, s := range sockets {
		names = append(names, s.Name)
	}
	return "it has " + strings.Join(slices.Compact(names), ", ")
}

// alive drops the sockets of crashed daemons. It keeps a single target, because its error explains the failure.
func alive(ctx context.Context, ts []Target) []Target {
	if len(ts) < 2 {
		return ts
	}
	return listening(ctx, ts)
}

// listening returns the targets on this machine that have a running daemon, in their order.
func listening(ctx context.Context, ts []Target) []Target {
	return slices.DeleteFunc(slices.Clone(ts), func(t Target) bool { return t.Client.IsAbandoned(ctx) })
}

// Choices returns the values of --admin for the running daemons with a socket in dir: names, or paths of sockets if
// daemons have the same name.
func Choices(ctx context.Context, dir string) []string {
	ts := listening(ctx, local(admin.Sockets(dir), admin.DialOptions{}))
	named := map[string]int{}
	for _, t := range ts {
		named[t.Name]++
	}
	var out []string
	for _, t := range ts {
		if named[t.Name] > 1 {
			out = append(out, t.At)
		} else {
			out = append(out, t.Name)
		}
		t.Client.Close()
	}
	return out
}

// widen adds the daemons that the targets can reach.
func (r *Reach) widen(ctx context.Context, ts, here []Target, o admin.DialOptions) []Target {
	have := map[string]bool{}
	all, errs := r.Statuses(ctx, ts)
	for i, s := range all {
		if errs[i] == nil {
			ts[i].Name = s.Name
			have[s.Name] = true
		}
	}
	sockets := admin.Sockets(r.dir())
	for i, s := range all {
		for _, x := range slices.Concat(s.Members, s.Missing) {
			if have[x.Name] {
				continue
			}
			at := x.Admin
			for _, socket := range sockets {
				if socket.Name == config.ShortName(x.Name) && strings.HasSuffix(x.Address, fmt.Sprintf(":%d", socket.Port)) {
					at = socket.Path
				}
			}
			member := slices.ContainsFunc(s.Members, func(m api.Member) bool { return m.Name == x.Name })
			asked := slices.IndexFunc(ts[:len(all)], func(t Target) bool { return t.isAt(at) })
			switch {
			case asked >= 0 && errs[asked] != nil: // the target did not answer, so its name is missing
				ts[asked].Name = x.Name
			case !strings.ContainsAny(at, `/\`) && (member || (at == "" && r.missing)):
				ts = append(ts, through(ts[i], x.Name))
			case at != "":
				t := direct(at, here, o)
				t.Name = x.Name
				ts = append(ts, t)
			default:
				continue
			}
			have[x.Name] = true
		}
	}
	return ts
}

// through returns a daemon that gets its requests through another one.
func through(t Target, name string) Target {
	return Target{Name: name, At: t.At, Client: t.Client.On(name), via: t.Client}
}

// member finds a daemon by its name through the daemons with sockets on this machine.
func (r *Reach) member(ctx context.Context, name string, sockets []Target) (found []Target) {
	clusters := map[string]bool{}
	all, errs := r.Statuses(ctx, sockets)
	for i, s := range all {
		shown, known := shownName(&s, name)
		if errs[i] == nil && !clusters[s.Cluster] && known {
			clusters[s.Cluster] = true
			found = append(found, through(sockets[i], shown))
		}
	}
	return found
}

// shownName returns the name that a status has for the daemon that the user calls name.
func shownName(s *api.Status, name string) (shown string, known bool) {
	var names []string
	for _, m := range slices.Concat(s.Members, s.Missing) {
		names = append(names, m.Name)
	}
	i, _ := findDaemon(s, names, name) // the caller lists the names that work
	if i < 0 {
		return name, false
	}
	return names[i], true
}

// findDaemon returns the index in names of the daemon that the user calls name, or -1. As the daemon does, it compares
// name with all daemons that s knows, in their long forms: see config.FindName.
func findDaemon(s *api.Status, names []string, name string) (int, error) {
	all := slices.Clone(names)
	for _, m := range slices.Concat(s.Members, s.Missing) {
		all = append(all, cmp.Or(m.LongName, m.Name))
	}
	i, err := config.FindName(all, name)
	if i < 0 {
		return -1, err
	}
	return slices.IndexFunc(names, func(n string) bool { return config.ShortName(n) == config.ShortName(all[i]) }), nil
}

// One returns the daemon for a request. It fails if there are several, unless they are of one cluster and the command
// only reads data that all of them have.
func (r *Reach) One(ctx context.Context, reading bool) (Target, error) {
	t, silent, err := r.Answering(ctx, reading)
	if err == nil && len(silent) > 0 { // they may belong to another cluster
		return Target{}, usage("several daemons run on this machine, and there is no answer from %s; "+
			"choose one that answers, such as: --admin %s", describeTargets(silent), t.At)
	}
	return t, err
}

// Answering is like One, but it passes over the daemons that stay silent, and returns them, too.
func (r *Reach) Answering(ctx context.Context, reading bool) (t Target, silent []Target, err error) {
	ts, err := r.Targets(ctx)
	if err != nil {
		return Target{}, nil, err
	}
	if len(ts) == 1 {
		return ts[0], nil, nil
	}
	var answering []Target
	clusters := map[string]bool{}
	all, errs := r.Statuses(ctx, ts)
	for i, err := range errs {
		switch {
		case err == nil:
			answering, clusters[all[i].Cluster] = append(answering, ts[i]), true
		case errors.Is(err, admin.ErrNotOwner): // a choice would not help
			return Target{}, nil, err
		case errors.Is(err, context.DeadlineExceeded):
			silent = append(silent, ts[i])
		}
	}
	switch {
	case len(silent) == len(ts):
		return Target{}, nil, errors.Join(errs...)
	case reading && len(clusters) == 1 && len(answering)+len(silent) == len(ts):
		return answering[0], silent, nil
	}
	return Target{}, nil, usage("several daemons run on this machine (%s); choose one with --admin NAME, or by its "+
		"socket if the names are the same", describeTargets(ts))
}

// describeTargets lists daemons with their admin addresses.
func describeTargets(ts []Target) string {
	var list []string
	for _, t := range ts {
		list = append(list, cmp.Or(t.Name, "?")+" at "+t.At)
	}
	return strings.Join(list, ", ")
}

// exit is like Refusal, and also treats an invalid request as wrong usage.
func exit(err error) error {
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == api.CodeInvalid {
		return cli.Exit(cli.ExitUsage, err)
	}
	return Refusal(err)
}

// Refusal gives the refusal of a daemon its exit status. It returns other errors unchanged.
func Refusal(err error) error {
	if e, ok := errors.AsType[*api.Error](err); ok && e.Refused() {
		return cli.Exit(cli.ExitRefused, err)
	}
	return err
}
