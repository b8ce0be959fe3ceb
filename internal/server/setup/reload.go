// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/proto/node"
	"evensong/internal/proto/replica"
	"evensong/internal/server/config"
	"evensong/internal/server/host"
)

// ErrReload marks a reload that was refused. The daemon keeps its settings.
var ErrReload = errors.New("cannot reload the configuration; the daemon keeps its old settings")

// reloadError is ErrReload with its cause.
type reloadError struct{ cause error }

func (e reloadError) Error() string   { return ErrReload.Error() + ": " + e.cause.Error() }
func (e reloadError) Unwrap() []error { return []error{ErrReload, e.cause} }

// ReloadReport lists the changes of a reload, as sentences. The lists are empty if the files have not changed.
type ReloadReport struct {
	Changed []string // in force
	Restart []string // in force after a restart
	Earlier []string // those of Restart that the previous reload has reported, too

	overridden []string // changes in the file that a flag or a variable overrides
	kept       []string // certificates that stay in force
	advertise  []string // the warning about Advertise in a shared file
}

// Reloadable is a part of the program that takes over new settings while the daemon runs.
type Reloadable struct {
	// Keys are the settings of the part, as in config.Change.
	Keys []string
	// Prepare checks the settings of next. It returns a function that applies them, and one that releases everything
	// that Prepare has opened. Reload calls one of the two. Nil functions do nothing. An error refuses the whole
	// reload. Reload calls Prepare if one of Keys has changed. Without Keys, it always calls Prepare.
	Prepare func(next *config.Config) (apply, discard func(), err error)
}

// Reload reads the configuration again, and applies all settings that can change while the daemon runs. If anything is
// wrong, nothing changes, and the error is ErrReload with all mistakes. The reload itself does not change the
// membership.
func (d *Daemon) Reload(ctx context.Context) (ReloadReport, error) {
	d.reloading.Lock()
	defer d.reloading.Unlock()
	log := d.Config().Logger
	log.Info("reloading the configuration")
	r, err := d.reload(ctx, d.cfg.Reread)
	if err != nil {
		refusal, isRefused := errors.AsType[reloadError](err)
		if isRefused { // otherwise the daemon or ctx has ended
			log.Error("configuration not reloaded; the daemon keeps its old settings", "reason", refusal.cause.Error())
		}
		return r, err
	}
	d.reloadTokens(&r)
	for _, s := range r.Changed {
		log.Info("configuration: setting applied", "reason", s)
	}
	for _, s := range r.Restart {
		if slices.Contains(d.waiting, s) {
			r.Earlier = append(r.Earlier, s)
		} else {
			log.Warn("configuration: restart the daemon to apply a setting", "reason", s)
		}
	}
	d.waiting = r.Restart
	note := func(text string, reasons []string) {
		for _, s := range reasons {
			log.Warn(text, slog.String("reason", s))
		}
		r.Changed = append(r.Changed, reasons...)
	}
	note("configuration: a change in the file has no effect", r.overridden)
	note("configuration: a new certificate is not valid now", r.kept)
	note("configuration", r.advertise)
	note("configuration: a voter is missing from the file", d.removedVoters(ctx))
	log.Info("configuration reloaded", "changed", len(r.Changed), "restart", len(r.Restart))
	return r, nil
}

// reloadTokens reads the token file again. An error refuses no reload: a daemon that root has started may have lost the
// right to read the file.
func (d *Daemon) reloadTokens(r *ReloadReport) {
	path := d.cfg.Admin.TokenFile
	if path == "" {
		return
	}
	changed, err := d.control.ReloadTokens(path)
	if err != nil {
		r.Restart = append(r.Restart, fmt.Sprintf("the old tokens stay in force: %v", err))
	}
	if changed {
		r.Changed = append(r.Changed, "tokens: "+path+" has changed")
	}
}

// reloadByOperator is Reload for the admin API.
func (d *Daemon) reloadByOperator(ctx context.Context) (api.Reloaded, error) {
	r, err := d.Reload(ctx)
	if errors.Is(err, ErrReload) {
		return api.Reloaded{}, &api.Error{Code: api.CodeRefused, Text: err.Error()}
	}
	return api.Reloaded{Changed: append([]string{}, r.Changed...), Ignored: append([]string{}, r.Restart...),
		Earlier: r.Earlier}, err
}

// readdress looks up the host names of the file that have no address yet. With the addresses it updates the peers, the
// timers and the ring variant.
func (d *Daemon) readdress(ctx context.Context) {
	d.reloading.Lock()
	defer d.reloading.Unlock()
	r, err := d.reload(ctx, func(ctx context.Context) (config.Config, error) {
		return config.Resolve(ctx, *d.now, d.finder.resolver)
	})
	if err != nil && ctx.Err() == nil {
		d.Config().Logger.Warn("peers: the daemon could not apply the new address of a host; reload the configuration", "reason", err.Error())
	}
	for _, s := range r.Changed {
		d.Config().Logger.Info("configuration: setting applied", "reason", s)
	}
}

// next is a configuration that a reload is about to apply.
type next struct {
	config    *config.Config
	self      int // index of this daemon
	parts     parts
	changes   []config.Change // to the configuration in force
	report    ReloadReport
	onlyFiles bool     // only the content of files may have changed
	apply     []func() // of Reloadables
	discard   []func()
}

// reload reads, checks, prepares and applies a configuration.
func (d *Daemon) reload(ctx context.Context, read func(context.Context) (config.Config, error)) (ReloadReport, error) {
	n, err := d.read(ctx, read)
	if err == nil {
		err = d.refuse(n)
	}
	if err == nil {
		err = d.prepare(n)
	}
	if err != nil {
		return ReloadReport{}, reloadError{err}
	}
	if err = d.apply(ctx, n); err != nil {
		return ReloadReport{}, err
	}
	return n.report, nil
}

// read reads the configuration and finds this daemon in it.
func (d *Daemon) read(ctx context.Context, read func(context.Context) (config.Config, error)) (*next, error) {
	start := d.cfg.start
	if read == nil || start == nil {
		return nil, errors.New("this daemon has no configuration file to reload")
	}
	c, err := read(ctx)
	if err != nil {
		return nil, err
	}
	c.KeepAddresses(d.now)
	n := &next{config: &c, self: c.Index(d.Config().Name)}
	if n.self < 0 {
		return n, nil
	}
	me, was := &c.Daemons[n.self], start.Daemons[start.Index(d.Config().Name)]
	hasSameHost := me.Host == was.Host && me.Addr.Port() == was.Addr.Port()
	lacksAddress := !was.Addr.Addr().IsValid() || !me.Addr.Addr().IsValid()
	if me.Host != "" && (hasSameHost || lacksAddress) {
		me.Addr = was.Addr // a changed DNS answer for the daemon's own name must not fail the reload
	}
	return n, nil
}

// refuse returns an error if the configuration belongs to another daemon or cluster.
func (d *Daemon) refuse(n *next) error {
	name, start, file := d.Config().Name, d.cfg.start, cmp.Or(n.config.Source, "the configuration")
	if n.self < 0 {
		return fmt.Errorf("%s does not list this daemon, %s; to remove this daemon, stop it and reload the other daemons", file, name)
	}
	if a, b := start.Daemons[start.Index(name)].Addr, n.config.Daemons[n.self].Addr; a != b {
		return fmt.Errorf("%s gives this daemon the address %v, but the daemon uses %v; restart it, and reload the other daemons", file, b, a)
	}
	if start.Cluster != n.config.Cluster {
		return fmt.Errorf("the new cluster name is %q, but this daemon belongs to %q; restart it to change the cluster", n.config.Cluster, start.Cluster)
	}
	return nil
}

// prepare reads the other files of the configuration, compares it with the one in force, and asks the Reloadables.
func (d *Daemon) prepare(n *next) (err error) {
	if err = d.keepValid(n); err != nil {
		return err
	}
	if n.parts, err = load(n.config, n.self); err != nil {
		return err
	}
	sessions := &n.parts.node.Session // the port and the user stay as they were at the start
	sessions.EtcdDemands = n.parts.etcdDemands(d.cfg.start.Etcd.Listen)
	sessions.OwnerUID = d.parts.node.Session.OwnerUID
	d.compare(n)
	for _, part := range d.cfg.Reloadables {
		if len(part.Keys) > 0 && !slices.ContainsFunc(n.changes, func(c config.Change) bool { return slices.Contains(part.Keys, c.Key) }) {
			continue
		}
		apply, discard, err := part.Prepare(n.config)
		if err != nil {
			call(n.discard)
			return err
		}
		n.apply, n.discard = append(n.apply, apply), append(n.discard, discard)
	}
	n.onlyFiles = len(n.report.Changed) == 0
	n.report.Changed = append(n.report.Changed, n.parts.access.ChangedFiles(d.parts.access)...)
	is := textOf(n.parts.certificate)
	hasNewTLS := is != textOf(d.parts.certificate) || d.renewed
	if hasNewTLS && is != "" {
		n.report.Changed = append(n.report.Changed, "TLS: "+is)
	}
	is = textOf(n.parts.peerCertificate)
	if is != textOf(d.parts.peerCertificate) && is != "" && d.cfg.Streams.Trust != nil {
		n.report.Changed = append(n.report.Changed, "mutual TLS: "+is)
	}
	return nil
}

// call calls functions of Reloadables.
func call(list []func()) {
	for _, f := range list {
		if f != nil {
			f()
		}
	}
}

// compare finds the settings that differ from those in force, and those that differ from the ones at the start.
func (d *Daemon) compare(n *next) {
	name := d.Config().Name
	restart := func(c config.Change) bool {
		for _, part := range d.cfg.Reloadables {
			if slices.Contains(part.Keys, c.Key) {
				return false
			}
		}
		return c.Restart || c.Key == "EventPriority" && d.cfg.Admin.Level == nil
	}
	n.changes = config.Changes(d.now, n.config, name)
	n.report.overridden = config.OverriddenChanges(d.now, n.config)
	if warning, isShared := n.config.SharedAdvertise(); isShared && len(n.changes) > 0 {
		n.report.advertise = []string{warning.String()}
	}
	for _, c := range n.changes {
		if !restart(c) {
			n.report.Changed = append(n.report.Changed, c.Text)
		}
	}
	for _, c := range config.Changes(d.cfg.start, n.config, name) {
		if restart(c) {
			n.report.Restart = append(n.report.Restart, c.Text)
		}
	}
}

// apply applies a configuration. The machine can still refuse it. Without a change apply touches nothing, so the
// windows that an operator has set stay.
func (d *Daemon) apply(ctx context.Context, n *next) error {
	if a := n.parts.access; len(n.report.Changed) == 0 && a.NetworksFile == "" && a.PasswordsFile == "" && a.RulesFile == "" {
		call(n.discard)
		d.now = n.config
		return nil
	}
	err := ctx.Err()
	var refused error
	if err == nil {
		err = d.Change(context.WithoutCancel(ctx), func(m *node.Machine, now time.Duration, fx *host.Effects) {
			if n.onlyFiles {
				n.parts.node.Ring = m.RingConfig() // see above
			}
			if refused = m.Reconfigure(now, n.parts.node, fx); refused == nil {
				d.Reconfigure(new(n.parts.hostConfig(n.config, n.self)))
			}
		})
	}
	if refused != nil {
		err = reloadError{refused}
	}
	if err != nil {
		call(n.discard)
		return err
	}
	if c := n.parts.peerCertificate; c != nil && c.Text != textOf(d.parts.peerCertificate) {
		logProblems(d.Config().Logger, c.Warnings...)
	}
	d.now, d.parts = n.config, n.parts
	if d.etcd != nil {
		d.etcd.configure(d.now, &d.parts)
	}
	d.renewed = false
	d.checkAddresses()
	d.CloseUntrusted()
	d.renewTrust()
	d.showPeerCertificate()
	d.finder.replace(new(peersOf(n.config, n.self)))
	addLongNames(d.cfg.Admin.Names, n.config)
	d.control.Update(new(n.parts.controlConfig(n.config, n.self)))
	if level := d.cfg.Admin.Level; level != nil && slices.ContainsFunc(n.changes, func(c config.Change) bool { return c.Key == "EventPriority" }) {
		level.Set(n.config.Log.Level())
	}
	call(n.apply)
	return nil
}

// textOf describes a certificate in a few words. Without one, the text is empty.
func textOf(c *config.Certificate) string {
	if c == nil {
		return ""
	}
	return c.Text
}

// removedVoters warns of voters that the file does not list. Without them, updates may stop.
func (d *Daemon) removedVoters(ctx context.Context) (out []string) {
	if !d.now.Ranked {
		return nil
	}
	var voters []replica.VoterState
	if d.Read(ctx, func(m *node.Machine, _ time.Duration) { voters = m.Replica().VoterStates() }) != nil {
		return nil
	}
	for _, v := range voters {
		if d.now.Index(v.Name) < 0 {
			out = append(out, fmt.Sprintf("%s is not in the file, but is still a voter for the replicated data. Before you remove another voter, run \"evensong data voters remove %[1]s\", and add one with \"evensong data voters add DAEMON\"", v.Name))
		}
	}
	return out
}
