// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"strings"
	"testing"
	"time"

	"evensong/internal/admin/api"
)

// TestStatusTLS: with a certificate, a row has the TLS settings for clients and the end of the certificate. The table
// of several daemons only warns.
func TestStatusTLS(t *testing.T) {
	end := time.Date(2030, 5, 6, 7, 8, 9, 0, time.UTC)
	state := func(required bool, clients string) *api.TLSState {
		return &api.TLSState{
			Required: required, ClientCertificates: clients, Certificate: "db1, 10.0.0.1", Expires: end,
			Warning: api.ExpiryWarning{From: end.AddDate(0, 0, -14), Expires: end},
		}
	}
	const counts, until = "; connections 3, handshakes 9, failed 2", "; certificate for db1, 10.0.0.1 until 2030-05-06 07:08 UTC"
	for _, x := range []struct {
		tls    *api.TLSState
		left   time.Duration
		row    string
		remark string
	}{
		{nil, 0, "", ""},
		{state(false, "none"), 15 * 24 * time.Hour, "enabled for TCP clients, without client certificates" + counts + until, ""},
		{state(true, "required"), 15 * 24 * time.Hour, "required for TCP clients, client certificates required" + counts + until, ""},
		{state(false, "optional"), 13*24*time.Hour + time.Hour, "enabled for TCP clients, client certificates optional" + counts + until,
			`the certificate "db1, 10.0.0.1" ends on 2030-05-06`},
		{state(false, "none"), 90 * time.Minute, "enabled for TCP clients, without client certificates" + counts + until,
			`the certificate "db1, 10.0.0.1" ends on 2030-05-06 at 07:08 UTC`},
		{state(false, "none"), -time.Second, "enabled for TCP clients, without client certificates" + counts + until,
			`the certificate "db1, 10.0.0.1" expired on 2030-05-06 at 07:08 UTC`},
		{&api.TLSState{ClientCertificates: "none"}, 0, "enabled for TCP clients, without client certificates" + counts, ""},
	} {
		s := &api.Status{TLS: x.tls, Clients: api.Clients{TLSConnections: 3, TLSHandshakes: 9, TLSFailures: 2}}
		now := end.Add(-x.left)
		if got := rowOf(statusOf(&Report{Status: s, when: now}), "TLS"); got != x.row {
			t.Errorf("%+v, %v left:\n got  %q\n want %q", x.tls, x.left, got, x.row)
		}
		if got := rowOf(statusOf(&Report{Status: s, when: now}), "certificate"); !strings.HasPrefix(got, x.remark) {
			t.Errorf("%+v, %v left: the warning is %q", x.tls, x.left, got)
		}
		if got := remark(s, now, listAll); got != x.remark {
			t.Errorf("%+v, %v left: remark %q, want %q", x.tls, x.left, got, x.remark)
		}
	}
}
