// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"context"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/proto/node"
	"evensong/internal/server/config"
	"evensong/internal/server/host"
)

// The daemon serves renewed certificates, keys and authorities without a signal. It compares the content of the files,
// which works for every way to replace them, also for the symbolic links of Kubernetes.

// renewalPause is the time between two reads of the files. A change counts when two reads in a row have found it.
const renewalPause = 500 * time.Millisecond

// clockInError finds the part of an error of crypto/x509 that changes while the cause stays.
var clockInError = regexp.MustCompile(`current time \S+`)

// A fileWatch follows files that belong together.
type fileWatch struct {
	setting string // names the certificate among the files
	// apply puts the files in force if isDue, and describes them if they are new.
	apply func(context.Context, *fileWatch) (text string, err error)

	seen    [sha256.Size]byte // the content at the previous read
	isDone  bool              // that content is in force
	isTried bool              // the present call of apply has found the files due
	refusal api.RefusedFiles  // why the last attempt failed; zero after a success
}

// isDue reads the files. It returns true while their content has stayed since the previous call, and is not in force.
// A refusal is never final, because the same content can succeed later: a certificate begins, or a read error passes.
func (w *fileWatch) isDue(paths ...string) bool {
	sum := sha256.New()
	for _, path := range paths {
		if path == "" {
			continue
		}
		info, err := os.Stat(path)
		if err == nil && !info.Mode().IsRegular() {
			return false // a pipe has its content only once
		}
		n, err := copyFile(sum, path)
		fmt.Fprintln(sum, path, n, err)
	}
	now := [sha256.Size]byte(sum.Sum(nil))
	if now != w.seen {
		w.seen, w.isDone = now, false
		return false
	}
	w.isTried = !w.isDone
	return w.isTried
}

// poll applies the files if they are due. It returns an error only if the reason differs from the previous one.
func (w *fileWatch) poll(ctx context.Context) (text string, err error) {
	w.isTried = false
	text, err = w.apply(ctx, w)
	if !w.isTried {
		return "", nil
	}
	before := w.refusal
	w.isDone, w.refusal = err == nil, api.RefusedFiles{}
	if err == nil {
		return text, nil
	}
	_, isUnknown := errors.AsType[x509.UnknownAuthorityError](err)
	reason := clockInError.ReplaceAllString(err.Error(), "the current time")
	w.refusal = api.RefusedFiles{Setting: w.setting, Reason: reason, UnknownAuthority: isUnknown}
	if w.refusal == before {
		return "", nil
	}
	return "", err
}

// forget drops the state of files that a reload has removed from the settings.
func (w *fileWatch) forget() { w.isDone, w.refusal = false, api.RefusedFiles{} }

func copyFile(to io.Writer, path string) (int64, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	return io.Copy(to, io.LimitReader(f, config.MaxFileSize))
}

// followRenewals serves renewed files until ctx ends.
func (d *Daemon) followRenewals(ctx context.Context) {
	if d.cfg.Reread == nil && d.cfg.Admin.CertFile == "" {
		return
	}
	watches := []*fileWatch{
		{setting: "TLSCertificate", apply: d.renew},
		{setting: "PeerCertificate", apply: d.renewForPeers},
		{setting: "AdminCertificate", apply: d.renewForOperators},
	}
	tick := time.NewTicker(renewalPause)
	defer tick.Stop()
	for checked := time.Now(); ; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		var refused []api.RefusedFiles
		for _, w := range watches {
			text, err := w.poll(ctx)
			d.logRenewal(ctx, text, err)
			if w.refusal.Reason != "" {
				refused = append(refused, w.refusal)
			}
		}
		d.control.RefusedFiles.Store(&refused)
		checked = d.logExpiries(checked)
	}
}

// logExpiries warns of the certificates in use that have come near their end since a time, or have reached it. It
// returns the time for the next call.
func (d *Daemon) logExpiries(since time.Time) time.Time {
	d.reloading.Lock()
	defer d.reloading.Unlock()
	now := time.Now()
	logProblems(d.Config().Logger, d.parts.certificate.NewWarnings("TLSCertificate", since, now)...)
	logProblems(d.Config().Logger, d.parts.peerCertificate.NewWarnings("PeerCertificate", since, now)...)
	return now
}

func (d *Daemon) logRenewal(ctx context.Context, text string, err error) {
	switch log := d.Config().Logger; {
	case ctx.Err() != nil:
	case err != nil:
		log.Warn("TLS: cannot use the present files; the daemon keeps the old certificates and retries",
			"reason", err.Error())
	case text != "":
		log.Info("TLS: the daemon uses the renewed files", "certificate", text)
	}
}

// renew applies the files for clients if they have changed, and describes them. It reads no other setting.
func (d *Daemon) renew(ctx context.Context, w *fileWatch) (text string, err error) {
	d.reloading.Lock()
	defer d.reloading.Unlock()
	if d.now == nil || d.now.TLS.CertFile == "" {
		w.forget()
		return "", nil
	}
	next := *d.now
	if !w.isDue(next.TLS.CertFile, next.TLS.KeyFile, next.TLS.ClientCAFile) {
		return "", nil
	}
	old := d.parts.certificate
	next.Certificate, err = config.LoadTLS(&next, time.Now())
	isNew, err := replaces(next.Certificate, err, old)
	if !isNew {
		return "", err
	}
	d.now = &next
	d.renewed = true
	d.parts.certificate = next.Certificate
	settings := d.parts.hostConfig(&next, next.Index(d.Config().Name))
	err = d.Change(ctx, func(*node.Machine, time.Duration, *host.Effects) { d.Reconfigure(&settings) })
	d.CloseUntrusted()
	d.checkAddresses()
	logProblems(d.Config().Logger, next.Certificate.Warnings...)
	return next.Certificate.Text, err
}

// renewForPeers is renew for the mutual TLS between daemons.
func (d *Daemon) renewForPeers(_ context.Context, w *fileWatch) (text string, err error) {
	d.reloading.Lock()
	defer d.reloading.Unlock()
	if d.now == nil || d.now.Peering.CAFile == "" || d.cfg.Streams.Trust == nil {
		w.forget()
		return "", nil
	}
	next := *d.now
	p := &next.Peering
	if !w.isDue(p.CertFile, p.KeyFile, p.CAFile) {
		return "", nil
	}
	p.Certificate, err = config.LoadPeerTLS(&next, time.Now())
	isNew, err := replaces(p.Certificate, err, d.parts.peerCertificate)
	if !isNew {
		return "", err
	}
	d.now = &next
	d.parts.peerCertificate = p.Certificate
	d.renewTrust()
	d.showPeerCertificate()
	logProblems(d.Config().Logger, p.Certificate.Warnings...)
	return p.Certificate.Text, nil
}

// renewForOperators is renew for the admin API.
func (d *Daemon) renewForOperators(_ context.Context, w *fileWatch) (text string, err error) {
	a := &d.cfg.Admin
	if a.CertFile == "" || !w.isDue(a.CertFile, a.KeyFile) {
		return "", nil
	}
	return d.control.RenewCertificate()
}

// showPeerCertificate gives the status the certificate in force. A reload that removes it needs a restart.
func (d *Daemon) showPeerCertificate() {
	if c := d.parts.peerCertificate; c != nil {
		d.control.PeerCertificate.Store(c)
	}
}

// replaces reports whether the result of reading the files again replaces the old certificate.
func replaces(next *config.Certificate, loadErr error, old *config.Certificate) (bool, error) {
	switch {
	case loadErr != nil:
		return false, loadErr
	case len(next.Skipped) > len(old.Skipped): // half a bundle would close the connections of the other half
		return false, next.Skipped
	}
	err := checkRenewal(next, old)
	return err == nil && next.Text != old.Text, err
}

// checkRenewal returns an error if the other ends accept old now, but not next. Open connections would hide that.
func checkRenewal(next, old *config.Certificate) error {
	now := time.Now()
	pair := &next.TLS.Certificates[0]
	if next.Refusal == nil || !old.HasBeenAccepted(now) {
		return config.CheckRenewal(&old.TLS.Certificates[0], pair, now)
	}
	if begin := pair.Leaf.NotBefore; now.Before(begin) && next.HasBeenAccepted(begin) {
		return fmt.Errorf("the new certificate begins at %s UTC, and the daemon switches to it then",
			begin.UTC().Format(time.DateTime))
	}
	return fmt.Errorf("other daemons would refuse PeerCertificate: %w", next.Refusal)
}

// keepValid keeps the certificates in force in place of those of a reload that are not valid now. The watch of the
// files applies them later. If their settings have changed too, keepValid refuses the reload.
func (d *Daemon) keepValid(n *next) error {
	keep := func(setting string, next **config.Certificate, old *config.Certificate, hasSameSettings bool) error {
		if *next == nil || old == nil || *next == old {
			return nil
		}
		err := config.CheckRenewal(&old.TLS.Certificates[0], &(*next).TLS.Certificates[0], time.Now())
		if err == nil {
			return nil
		}
		if !hasSameSettings {
			return fmt.Errorf("%s is valid now, but its replacement is not; reload again when that is: %w", setting, err)
		}
		*next = old
		n.report.kept = append(n.report.kept, fmt.Sprintf("the old %s and its authorities stay in force: %v", setting, err))
		return nil
	}
	files := func(c *config.Config) [4]string {
		return [...]string{c.Peering.CertFile, c.Peering.KeyFile, c.Peering.CAFile, c.Peering.Name}
	}
	c := n.config
	return errors.Join(
		keep("TLSCertificate", &c.Certificate, d.parts.certificate, c.TLS == d.now.TLS),
		keep("PeerCertificate", &c.Peering.Certificate, d.parts.peerCertificate, files(c) == files(d.now)))
}
