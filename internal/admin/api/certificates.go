// SPDX-License-Identifier: Apache-2.0

package api

import (
	"fmt"
	"slices"
	"time"
)

// ExpiryWarning describes the certificate that needs a renewal first. Beside a short-lived certificate, that can be an
// authority which ends later.
type ExpiryWarning struct {
	// From is the time after which less than 14 days and less than a quarter of the certificate's lifetime remain.
	From    time.Time `json:"from"`
	Expires time.Time `json:"expires"`
	// Authority describes the certificate. It is empty for the daemon's own.
	Authority string `json:"authority,omitempty"`
}

// Ending returns the certificate that has expired at now, or will soon. t may be nil.
func (t *TLSState) Ending(now time.Time) (w ExpiryWarning, ok bool) {
	if t == nil || t.Expires.IsZero() {
		return w, false
	}
	w = t.Warning
	if now.After(t.Expires) {
		w = ExpiryWarning{From: t.Expires, Expires: t.Expires, Authority: t.ExpiringAuthority}
	}
	return w, now.After(w.From)
}

// RefusedFiles describes a certificate, its key and its authorities, which the daemon cannot use as they are on disk.
// The daemon keeps the previous ones, and retries.
type RefusedFiles struct {
	// Setting is TLSCertificate, PeerCertificate or AdminCertificate.
	Setting string `json:"setting"`
	Reason  string `json:"reason"`
	// UnknownAuthority is true if no authority in PeerCA has signed the certificate.
	UnknownAuthority bool `json:"unknown_authority,omitempty"`
}

// judgeCertificates reports the files that a daemon refuses, and the certificates that end soon.
func judgeCertificates(s *Status, now time.Time) (out []Finding) {
	for _, r := range s.RefusedFiles {
		const format = "the files for %s differ from the certificate in use: %s"
		f := KindNotInUse.says(format, r.Setting, r.Reason).
			next("fix this before you restart the daemon; it retries the files by itself")
		if r.UnknownAuthority {
			f = KindAuthority.says(format, r.Setting, r.Reason)
		}
		out = append(out, f)
	}
	judgeEnd := func(which, setting string, t *TLSState, expired Kind) {
		w, isEnding := t.Ending(now)
		if !isEnding {
			return
		}
		which = fmt.Sprintf("%s %q", which, t.Certificate)
		if w.Authority != "" {
			which = "certificate of the " + w.Authority
		}
		k, verb, layout := KindExpiring, "ends", time.DateOnly
		if now.After(w.Expires) {
			k, verb = expired, "expired"
		}
		if w.Expires.Sub(now).Abs() < 24*time.Hour {
			layout += " at 15:04 MST"
		}
		f := k.says("the %s %s on %s", which, verb, w.Expires.UTC().Format(layout))
		if slices.ContainsFunc(s.RefusedFiles, func(r RefusedFiles) bool { return r.Setting == setting }) {
			f.Next = "follow the advice about the files for " + setting
		}
		out = append(out, f)
	}
	judgeEnd("certificate", "TLSCertificate", s.TLS, KindLapsed)
	judgeEnd("peer certificate", "PeerCertificate", s.PeerTLS, KindExpired)
	return out
}
