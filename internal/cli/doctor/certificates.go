// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"evensong/internal/admin/api"
)

var errRenewal = errors.New("a renewed certificate comes from an unknown authority")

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
		text := fmt.Sprintf("the %s %s on %s", which, verb, w.Expires.Format(time.DateOnly))
		out = append(out, Finding{Text: text, Next: next})
	}
	judgeEnd("certificate", "TLSCertificate", s.TLS)
	judgeEnd("peer certificate", "PeerCertificate", s.PeerTLS)
	return out
}
