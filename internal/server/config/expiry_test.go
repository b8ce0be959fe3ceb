// SPDX-License-Identifier: Apache-2.0

package config

import (
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"evensong/internal/testing/testcert"
)

func TestWarningNeedsBothLimits(t *testing.T) {
	const day = 24 * time.Hour
	end := time.Unix(2e9, 0)
	for lifetime, left := range map[time.Duration]time.Duration{day: day / 4, 40 * day: 10 * day, 365 * day: 14 * day} {
		leaf := &x509.Certificate{NotBefore: end.Add(-lifetime), NotAfter: end}
		for shift, want := range map[time.Duration]int{-time.Second: 0, time.Second: 1} {
			now := end.Add(shift - left)
			own, authority := forPeers.leafProblems("", leaf, now), expiryOf("", leaf).problems("", forPeers, now)
			if len(own) != want || len(authority) != want {
				t.Errorf("lifetime %v, %v left: got %v and %v, want %d each", lifetime, left-shift, own, authority, want)
			}
		}
	}
}

// A daemon may start shortly before its certificate begins. A bad renewal must not replace that certificate later.
func TestEarlyCertificateBecomesAccepted(t *testing.T) {
	dir, ca := t.TempDir(), testcert.New(t)
	now := time.Now()
	c := Config{Peering: Peering{CAFile: ca.File(dir), Name: "localhost"}}
	early := ca.Sign(func(c *x509.Certificate) { c.NotBefore = now.Add(time.Minute) })
	c.Peering.CertFile, c.Peering.KeyFile = early.Files(t, dir, "peer")
	loaded, err := LoadPeerTLS(&c, now)
	if err != nil {
		t.Fatal(err)
	}
	if before, after := loaded.HasBeenAccepted(now), loaded.HasBeenAccepted(now.Add(time.Hour)); before || !after {
		t.Errorf("accepted before its start: %v, and after it: %v", before, after)
	}
}

func TestNewWarningsComeOnce(t *testing.T) {
	dir, ca := t.TempDir(), testcert.New(t)
	now := time.Now()
	c := Config{Peering: Peering{CAFile: ca.File(dir), Name: "localhost"}}
	short := ca.Sign(func(c *x509.Certificate) { c.NotAfter = now.Add(time.Hour) })
	c.Peering.CertFile, c.Peering.KeyFile = short.Files(t, dir, "peer")
	loaded, err := LoadPeerTLS(&c, now)
	if err != nil {
		t.Fatal(err)
	}
	var got Problems
	for range 200 {
		got = append(got, loaded.NewWarnings("PeerCertificate", now, now.Add(time.Minute))...)
		now = now.Add(time.Minute)
	}
	if len(got) != 2 || !strings.Contains(got[0].Text, "expires soon") || !strings.Contains(got[1].Text, "expired") {
		t.Errorf("the warnings are %v", got)
	}
}
