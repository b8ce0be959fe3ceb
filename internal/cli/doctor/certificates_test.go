// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"crypto/x509"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/server/config"
	"evensong/internal/server/setup"
	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testrig"
	"evensong/internal/testing/testwait"
)

// doctor fails for an unknown authority, and warns of a certificate that has not begun, until the daemon uses it.
func TestRefusedRenewals(t *testing.T) {
	t.Parallel()
	ca := testcert.New(t)
	c := newSite(t, "a").config(onTCP + mutualTLS(t, ca, nil))
	c.Local.Listen = []string{"127.0.0.1:0"}
	d := testrig.OnSockets(t).Serve(c, 0, nil, func(cfg *setup.Config) {
		cfg.Reread = func(context.Context) (config.Config, error) { return c, nil }
	})
	var status api.Status
	renew := func(pair testcert.Pair, reason string) error {
		pair.Files(t, filepath.Dir(c.Peering.CertFile), "peer")
		var out strings.Builder
		testwait.Until(t, func() bool {
			status, _ = d.Control().Status(t.Context())
			return strings.Contains(fmt.Sprint(status.RefusedFiles), reason)
		}, "the refusal: %s", reason)
		err := Write(&out, []Daemon{{Name: "a", status: &status}}, JSON)
		if !strings.Contains(out.String(), "the files for PeerCertificate differ from the certificate in use") {
			t.Errorf("%s: doctor says %s", reason, &out)
		}
		return err
	}
	if err := renew(testcert.New(t).Sign(nil), "unknown authority"); fmt.Sprint(err) != api.KindAuthority.Text {
		t.Errorf("for an unknown authority, doctor ends with %v", err)
	}
	early := func(wait time.Duration) testcert.Pair {
		return ca.Sign(func(c *x509.Certificate) {
			c.NotBefore, c.DNSNames = time.Now().Add(wait), []string{"localhost", "new"}
		})
	}
	if err := renew(early(time.Hour), "UTC, and the daemon switches to it then"); err != nil {
		t.Errorf("for an early certificate, doctor ends with %v", err)
	}
	early(3*time.Second).Files(t, filepath.Dir(c.Peering.CertFile), "peer")
	testwait.Until(t, func() bool {
		status, _ = d.Control().Status(t.Context())
		return strings.Contains(status.PeerTLS.Certificate, "new") && status.RefusedFiles == nil
	}, "the daemon uses the certificate once it has begun")
	if err := Write(io.Discard, []Daemon{{Name: "a", status: &status}}, JSON); err != nil {
		t.Error(err)
	}
}

func TestJudgeEnds(t *testing.T) {
	const day = 24 * time.Hour
	end := time.Unix(1e9, 0).UTC()
	own := api.ExpiryWarning{From: end.Add(-day / 4), Expires: end}
	authority := api.ExpiryWarning{From: end.Add(-4 * day), Expires: end.Add(10 * day), Authority: "peer authority"}
	for _, row := range []struct {
		warning api.ExpiryWarning
		left    time.Duration
		want    string
	}{
		{own, day / 2, ""},
		{own, day / 5, `the peer certificate "ring" ends on 2001-09-09 at 01:46 UTC`},
		{authority, day / 2, "the certificate of the peer authority ends on 2001-09-19"},
		{authority, -time.Second, `the peer certificate "ring" expired on 2001-09-09 at 01:46 UTC`},
	} {
		s := &api.Status{PeerTLS: &api.TLSState{Certificate: "ring", Expires: end, Warning: row.warning}}
		got := ""
		for _, f := range JudgeHosts([]Daemon{{Name: "a", status: s}}, end.Add(-row.left), Text) {
			got += f.Text
			if f.Failure != (row.left < 0) {
				t.Errorf("%v left: %+v", row.left, f)
			}
		}
		if got != row.want {
			t.Errorf("%+v, %v left: got %q, want %q", row.warning, row.left, got, row.want)
		}
	}
}
