// SPDX-License-Identifier: Apache-2.0

package api

import "time"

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

// Finding describes the refusal and its remedy.
func (r RefusedFiles) Finding() Finding {
	f := Finding{
		Text: "the files for " + r.Setting + " differ from the certificate in use: " + r.Reason,
		Next: "fix this before you restart the daemon; it retries the files by itself",
	}
	if r.UnknownAuthority {
		f.Failure = true
		f.Next = "get the certificate from an authority in PeerCA, or add its authority to PeerCA at all daemons. " +
			"Until then, do not restart this daemon"
	}
	return f
}
