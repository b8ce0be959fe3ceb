// SPDX-License-Identifier: Apache-2.0

package control

import (
	"crypto/x509"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/testing/testcert"
)

func TestValidAdminCertificateStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca := testcert.New(t)
		dir := t.TempDir()
		c := new(Control)
		deliver := func(name string, begin, end time.Duration) {
			cert, key := ca.Sign(func(c *x509.Certificate) {
				c.Subject.CommonName = name
				c.NotBefore = time.Now().Add(begin)
				c.NotAfter = time.Now().Add(end)
			}).Files(t, dir, "admin")
			c.cfg.Store(&Config{CertFile: cert, KeyFile: key})
		}
		want := func(name string, isRefused bool) {
			t.Helper()
			_, err := c.RenewCertificate()
			if got := c.certificate.Load().Leaf.Subject.CommonName; got != name || (err != nil) != isRefused {
				t.Errorf("got %s, want %s: %v", got, name, err)
			}
		}
		deliver("first", -time.Hour, time.Hour)
		want("first", false)
		deliver("expired", -time.Hour, -time.Minute)
		want("first", true)
		deliver("early", time.Minute, time.Hour)
		want("first", true)
		time.Sleep(time.Minute)
		want("early", false)
	})
}
