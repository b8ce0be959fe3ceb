// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"evensong/internal/admin/api"
)

var (
	errRenewal = errors.New("a renewed certificate comes from an unknown authority")
	errExpired = errors.New("a certificate for the connections between daemons has expired")
)

// judgeCertificates reports the files that a daemon refuses, and the certificates that end soon.
func judgeCertificates(s *api.Status, now time.Time) (out []Finding) {
	for _, r := range s.RefusedFiles {
		f := r.Finding()
		out = append(out, Finding{Text: f.Text, Next: f.Next, Failure: f.Failure, summary: errRenewal})
	}
	judgeEnd := func(kind, setting string, t *api.TLSState) {
		w, isEnding := t.Ending(now)
		if !isEnding {
			return
		}
		which, verb := fmt.Sprintf("%s %q", kind, t.Certificate), "ends"
		if w.Authority != "" {
			which = "certificate of the " + w.Authority
		}
		if now.After(w.Expires) {
			verb = "expired"
		}
		next := "replace the certificate's files; the daemon reads them by itself"
		if slices.ContainsFunc(s.RefusedFiles, func(r api.RefusedFiles) bool { return r.Setting == setting }) {
			next = "follow the advice about the files for " + setting
		}
		layout := time.DateOnly
		if w.Expires.Sub(now).Abs() < 24*time.Hour {
			layout += " at 15:04 MST"
		}
		text := fmt.Sprintf("the %s %s on %s", which, verb, w.Expires.UTC().Format(layout))
		isFailure := t == s.PeerTLS && now.After(w.Expires)
		out = append(out, Finding{Text: text, Next: next, Failure: isFailure, summary: errExpired})
	}
	judgeEnd("certificate", "TLSCertificate", s.TLS)
	judgeEnd("peer certificate", "PeerCertificate", s.PeerTLS)
	return out
}
