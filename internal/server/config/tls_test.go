// SPDX-License-Identifier: Apache-2.0

package config

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testtext"
)

// TestLoadTLS: the error for a mistake in the TLS files names the file and the remedy. A certificate that clients would
// refuse causes a warning.
func TestLoadTLS(t *testing.T) {
	here, _ := inDir(t)
	ca := testcert.New(t)
	ca.File(here)
	ca.Sign(nil).Files(t, here, "good")
	ca.Sign(nil).Files(t, here, "other")
	ca.Sign(func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Minute) }).Files(t, here, "old")
	ca.Sign(func(c *x509.Certificate) { c.NotBefore = time.Now().Add(time.Hour) }).Files(t, here, "early")
	ca.Sign(func(c *x509.Certificate) { c.NotAfter = time.Now().Add(10 * time.Minute) }).Files(t, here, "late")
	ca.Named("db1").Files(t, here, "nameless")
	write(t, filepath.Join(here, "text"), "no PEM\n")
	write(t, filepath.Join(here, "locked.key"), "-----BEGIN EC PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\nAAAA\n-----END EC PRIVATE KEY-----\n")
	write(t, filepath.Join(here, "locked8.key"), "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n")
	_, key := ca.Sign(nil).Files(t, here, "open")
	if err := os.Chmod(key, 0o644); err != nil {
		t.Fatal(err)
	}
	const head = "Spread_Segment 10.0.0.255 { a 10.0.0.1 }\n"
	pair := func(name string) string { return "TLSCertificate = " + name + ".crt\nTLSKey = " + name + ".key\n" }
	for _, row := range []struct{ text, flags, problem string }{
		{"", "", ""},
		{pair("good"), "", ""},
		{pair("good") + "TLSClientCA = ca.crt\nTLSClientAuth = optional\nTLSRequired = yes", "", ""},
		{"", "--tls-certificate=good.crt --tls-key=good.key --tls-required=true --tls-client-ca=ca.crt --tls-client-auth=required", ""},
		{"TLSCertificate = nowhere.crt\nTLSKey = good.key", "", "test.conf:2: error: TLSCertificate: open nowhere.crt: no such file or directory; choose a file that the daemon can read; a relative path starts at the working directory, " + here},
		{"TLSCertificate = good.crt\nTLSKey = nowhere.key", "", "test.conf:3: error: TLSKey: open nowhere.key"},
		{"TLSCertificate = good.crt\nTLSKey = other.key", "", "good.crt: error: the certificate does not belong to the key in other.key; set TLSCertificate and TLSKey to a certificate and its own key"},
		{"TLSCertificate = text\nTLSKey = good.key", "", "text: error: failed to find any PEM data in certificate input; write the daemon's certificate in PEM"},
		{"TLSCertificate = good.crt\nTLSKey = text", "", "text: error: failed to find any PEM data in key input; write the key in PEM, without a passphrase"},
		{"TLSCertificate = good.key\nTLSKey = good.crt", "", "good.key: error: the TLSCertificate file contains a key, not a certificate; set TLSCertificate to the certificate, and TLSKey to the key"},
		{"TLSCertificate = good.crt\nTLSKey = locked.key", "", "locked.key: error: the key has a passphrase, but the daemon needs a key without one; remove the passphrase: openssl pkey -in locked.key"},
		{"TLSCertificate = good.crt\nTLSKey = locked8.key", "", "locked8.key: error: the key has a passphrase"},
		{pair("good") + "TLSClientCA = ca.crt", "", ""},
		{pair("good") + "TLSClientCA = ca.crt\nTLSClientAuth = optional", "", ""},
		{pair("good") + "TLSClientCA = ca.crt\nTLSRequired = yes", "", ""},
		{pair("good") + "TLSClientCA = text", "", "text: error: the file has no certificate authority"},
		{pair("good") + "TLSClientCA = nowhere", "", "test.conf:4: error: TLSClientCA: open nowhere"},
		{pair("good"), "--tls-certificate=nowhere.crt", "--tls-certificate: error: TLSCertificate: open nowhere.crt"},
		{pair("old"), "", "old.crt: warning: the certificate expired on"},
		{pair("early"), "", "early.crt: warning: the certificate is not valid before"},
		{pair("late"), "", "late.crt: warning: the certificate expires soon, on"},
		{pair("nameless"), "", "nameless.crt: warning: the certificate has no alternative names"},
		{pair("open"), "", "open.key: warning: every user of this machine can read the key (mode 0644); run: chmod o-rwx open.key"},
		{pair("good") + "AccessRules { deny open cert=mallory }", "", "test.conf:4: error: no client can present a certificate, so the condition cert never matches"},
		{pair("good") + "TLSClientCA = ca.crt\nAccessRules { deny open cert=mallory }", "", ""},
	} {
		if runtime.GOOS == "windows" && strings.Contains(row.problem, "mode 0644") {
			continue
		}
		file := mustParse(t, head+row.text)
		c, err := Assemble(&file, flags(t, strings.Fields(row.flags)...), env(nil), hostAlpha)
		if err != nil {
			t.Errorf("%q %s: %v", row.text, row.flags, err)
			continue
		}
		c, err = c.withFiles(nil)
		var all []string
		for _, p := range c.Warnings {
			all = append(all, p.String())
		}
		if err != nil {
			all = append(all, err.Error())
		}
		got := strings.Join(all, "\n")
		if row.problem == "" && got != "" || !strings.Contains(got, row.problem) {
			t.Errorf("%q %s:\ngot  %s\nwant %s", row.text, row.flags, got, row.problem)
		}
		if (c.Certificate != nil) != (err == nil && strings.Contains(row.text+row.flags, "good.crt")) && row.problem == "" {
			t.Errorf("%q %s: certificate %v", row.text, row.flags, c.Certificate)
		}
	}

	now := time.Now()
	load := func(certs TLS) *Certificate {
		c, err := LoadTLS(&Config{TLS: certs}, now)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	mine := TLS{CertFile: "good.crt", KeyFile: "good.key", ClientCAFile: "ca.crt"}
	a := load(mine)
	if a.TLS.ClientAuth != tls.RequireAndVerifyClientCert || a.TLS.MinVersion != tls.VersionTLS13 {
		t.Errorf("with authorities: %v, %x", a.TLS.ClientAuth, a.TLS.MinVersion)
	}
	if !strings.HasPrefix(a.Text, "certificate for localhost, 127.0.0.1, ::1, valid until ") || !strings.Contains(a.Text, "; client authorities, SHA-256 ") {
		t.Errorf("text %q", a.Text)
	}
	mine.ClientAuth = "optional"
	if b := load(mine); b.TLS.ClientAuth != tls.VerifyClientCertIfGiven || b.Text != a.Text {
		t.Errorf("optional: %v, %q", b.TLS.ClientAuth, b.Text)
	}
	ca.Sign(nil).Files(t, here, "good")
	if b := load(mine); b.Text == a.Text {
		t.Errorf("another certificate, the same text %q", b.Text)
	}
	leaf := load(mine).Text
	good := testtext.ReadFile(t, "good.crt")
	write(t, "good.crt", string(good)+string(ca.PEM))
	if b := load(mine); b.Text == leaf || !strings.Contains(b.Text, ", 1 intermediate certificate, SHA-256 ") {
		t.Errorf("a certificate more behind the same one, the text %q", b.Text)
	}
	if none, err := LoadTLS(&Config{}, now); none != nil || err != nil || none.Config() != nil {
		t.Errorf("without TLS: %v, %v", none, err)
	}
}
