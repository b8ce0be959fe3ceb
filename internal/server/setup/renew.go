// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"time"

	"evensong/internal/proto/node"
	"evensong/internal/server/config"
	"evensong/internal/server/host"
)

// The daemon serves renewed certificates, keys and authorities without a signal. It compares the content of the files,
// which works for every way to replace them, also for the symbolic links of Kubernetes.

// renewalPause is the time between two reads of the files. A change counts when two reads in a row have found it.
const renewalPause = 500 * time.Millisecond

// A fileWatch follows files that belong together.
type fileWatch struct{ seen, reported [sha256.Size]byte }

// hasSettled reads the files. It returns true once for each content that has stayed since the previous call.
func (w *fileWatch) hasSettled(paths ...string) bool {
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
	isNew := now == w.seen && now != w.reported
	w.seen = now
	if isNew {
		w.reported = now
	}
	return isNew
}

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
	operators := &d.cfg.Admin
	if d.cfg.Reread == nil && operators.CertFile == "" {
		return
	}
	var forClients, forPeers, forOperators fileWatch
	tick := time.NewTicker(renewalPause)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		text, err := d.renew(ctx, &forClients)
		d.logRenewal(ctx, text, err)
		text, err = d.renewForPeers(ctx, &forPeers)
		d.logRenewal(ctx, text, err)
		if operators.CertFile == "" {
			continue
		}
		isRenewed := forOperators.hasSettled(operators.CertFile, operators.KeyFile)
		if isRenewed {
			text, err = d.control.RenewCertificate()
			d.logRenewal(ctx, text, err)
		}
	}
}

func (d *Daemon) logRenewal(ctx context.Context, text string, err error) {
	switch log := d.Config().Logger; {
	case ctx.Err() != nil:
	case err != nil:
		log.Warn("TLS: cannot use the present files; the daemon keeps the old certificates", "reason", err.Error())
	case text != "":
		log.Info("TLS: the daemon uses the renewed files", "certificate", text)
	}
}

// renew applies the files for clients if they have changed, and describes them. It reads no other setting.
func (d *Daemon) renew(ctx context.Context, w *fileWatch) (text string, err error) {
	d.reloading.Lock()
	defer d.reloading.Unlock()
	if d.now == nil || d.now.TLS.CertFile == "" {
		return "", nil
	}
	next := *d.now
	isRenewed := w.hasSettled(next.TLS.CertFile, next.TLS.KeyFile, next.TLS.ClientCAFile)
	if !isRenewed {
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
	d.logWarnings(ctx, next.Certificate)
	return next.Certificate.Text, err
}

// renewForPeers is renew for the mutual TLS between daemons.
func (d *Daemon) renewForPeers(ctx context.Context, w *fileWatch) (text string, err error) {
	d.reloading.Lock()
	defer d.reloading.Unlock()
	if d.now == nil || d.now.Peering.CAFile == "" || d.cfg.Streams.Trust == nil {
		return "", nil
	}
	next := *d.now
	p := &next.Peering
	isRenewed := w.hasSettled(p.CertFile, p.KeyFile, p.CAFile)
	if !isRenewed {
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
	d.logWarnings(ctx, p.Certificate)
	return p.Certificate.Text, nil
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
	case next.Refusal != nil && old.Refusal == nil: // open streams would hide that, until another daemon restarts
		return false, fmt.Errorf("other daemons would refuse PeerCertificate: %w", next.Refusal)
	}
	return next.Text != old.Text, nil
}

func (d *Daemon) logWarnings(ctx context.Context, c *config.Certificate) {
	for _, p := range c.Warnings {
		d.Config().Logger.Log(ctx, LevelOf(p), "configuration", "reason", p.String())
	}
}
