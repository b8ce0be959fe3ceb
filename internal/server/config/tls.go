// SPDX-License-Identifier: Apache-2.0

package config

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"evensong/internal/server/streams"
)

// TLS has the settings for clients that connect over TCP with TLS. It concerns this daemon only.
type TLS struct {
	// CertFile has the daemon's certificate, followed by those between it and its authority. KeyFile has its key. Both
	// are in PEM. Empty: no TLS.
	CertFile, KeyFile string
	// ClientCAFile has the certificates of the authorities that sign client certificates. Empty: clients present none.
	ClientCAFile string
	// ClientAuth decides whether a client needs a certificate, if ClientCAFile is set: required or optional. Empty:
	// required.
	ClientAuth string
	// Required refuses clients over TCP without TLS. It does not affect Unix sockets.
	Required bool
}

// The words of TLSClientAuth.
const (
	clientAuthRequired = "required"
	clientAuthOptional = "optional"
)

// tlsProblems are relations between the values of TLS.
func (c *Config) tlsProblems() (out keyedProblems) {
	t := &c.TLS
	add := func(key, hint, text string) { out.add(Error, text, hint, key) }
	switch {
	case t.CertFile != "" && t.KeyFile == "":
		add("TLSCertificate", "add TLSKey, the file with its key", "TLSCertificate without TLSKey: a certificate needs its key")
	case t.CertFile == "" && t.KeyFile != "":
		add("TLSKey", "add TLSCertificate, the file with its certificate", "TLSKey without TLSCertificate: a key needs its certificate")
	}
	if t.CertFile == "" && t.KeyFile == "" {
		if t.Required {
			add("TLSRequired", "add TLSCertificate and TLSKey", "TLSRequired without TLSCertificate: no client can connect over TCP")
		}
		if t.ClientCAFile != "" {
			add("TLSClientCA", "add TLSCertificate and TLSKey", "TLSClientCA without TLSCertificate: no client can present its certificate")
		}
	}
	if t.ClientAuth != "" && t.ClientCAFile == "" {
		add("TLSClientAuth", "add TLSClientCA, the file with the authorities that sign certificates of clients", "TLSClientAuth without TLSClientCA: the daemon cannot verify a client's certificate")
	}
	return out
}

// implyTLSRequired refuses clients without TLS if those with TLS need a certificate, because a client could otherwise
// omit both. The certificates may also be meant only for etcd's clients, and then the port stays open for groups.
func (c *Config) implyTLSRequired() {
	t := c.Certificate.Config()
	byFiles := c.TLS.CertFile != "" && c.TLS.ClientCAFile != "" && c.TLS.ClientAuth != clientAuthOptional
	inGo := t != nil && (t.ClientAuth == tls.RequireAnyClientCert || t.ClientAuth == tls.RequireAndVerifyClientCert)
	needsCertificates := byFiles || inGo
	list, _ := ParseEtcdListen(c.Etcd.Listen)
	isForEtcd := slices.ContainsFunc(list, func(a EtcdAddress) bool { return a.TLS })
	if needsCertificates && !isForEtcd && !c.TLS.Required && c.origins["TLSRequired"].Kind == FromDefault {
		c.TLS.Required = true
		c.origins["TLSRequired"] = Origin{Derived, "clients need a certificate"}
	}
}

// Certificate has the settings of TLS with the content of all files. LoadTLS returns it, and then nothing modifies it:
// a reload replaces all of it.
type Certificate struct {
	TLS *tls.Config
	// Text describes the certificate and the authorities of clients, for people. Another certificate has another text.
	Text string
	// Warnings are the problems below severity Error.
	Warnings []Problem
	// Skipped are the warnings about parts of the files that the daemon cannot read.
	Skipped Problems
	// Trust is the mutual TLS between daemons. It is nil in the certificate for clients.
	Trust *streams.Trust
	// Refusal is why daemons with that trust refuse this certificate; nil: they accept it.
	Refusal error

	clientExpiry Expiry
	chain        []*x509.Certificate // only with Trust
}

// Config returns the configuration for crypto/tls; nil without a certificate.
func (c *Certificate) Config() *tls.Config {
	if c == nil {
		return nil
	}
	return c.TLS
}

// LoadTLS reads the files of TLS, and checks everything at the time now. It does not change c. Without TLS it returns
// nil. The error is Problems, all at once.
func LoadTLS(c *Config, now time.Time) (*Certificate, error) {
	t := &c.TLS
	if t.CertFile == "" || t.KeyFile == "" {
		return nil, nil
	}
	return c.loadCertificate(t, forClients, now)
}

// A purpose has the words for the messages about a set of files.
type purpose struct {
	certKey, keyKey, caKey string // the settings
	other, others          string // the other ends of the connections
}

var (
	forClients = purpose{"TLSCertificate", "TLSKey", "TLSClientCA", "client", "clients"}
	forPeers   = purpose{"PeerCertificate", "PeerKey", "PeerCA", "peer", "other daemons"}
)

// loadCertificate reads and checks the files in t.
func (c *Config) loadCertificate(t *TLS, p purpose, now time.Time) (*Certificate, error) {
	var problems Problems
	read := func(key, file string) []byte {
		data, err := readAccessFile(file)
		if err != nil {
			hint := "choose a file that the daemon can read"
			switch {
			case errors.Is(err, fs.ErrNotExist):
				hint += fromHere(file)
			case errors.Is(err, fs.ErrPermission):
				hint = "let the daemon's user read the file; this is DaemonUser if root starts the daemon"
			}
			problems = append(problems, Problem{File: c.origins[key].Where, Severity: Error, Text: fmt.Sprintf("%s: %v", key, err), Hint: hint})
		}
		return data
	}
	cert, key := read(p.certKey, t.CertFile), read(p.keyKey, t.KeyFile)
	out := &Certificate{TLS: &tls.Config{MinVersion: tls.VersionTLS13}}
	if cert != nil && key != nil {
		pair, damage, err := keyPair(t.CertFile, t.KeyFile, cert, key)
		if err != nil {
			problems = append(problems, p.pairProblem(t, cert, key, damage, err))
		} else {
			out.TLS.Certificates = []tls.Certificate{pair}
			out.Text = certificateText(&pair)
			out.Skipped = damage
			problems = append(problems, p.leafProblems(t.CertFile, pair.Leaf, now)...)
			for _, e := range ChainExpiries(&pair) {
				problems = append(problems, e.problems(t.CertFile, p, now)...)
			}
			problems = append(problems, exposed(t.KeyFile, "key", "")...)
		}
	}
	if t.ClientCAFile != "" {
		if data := read(p.caKey, t.ClientCAFile); data != nil {
			pool, skipped := ReadAuthorities(t.ClientCAFile, data)
			for _, s := range skipped {
				if admitsTooMany(s) || pool == nil {
					s.Severity = Error
					problems = append(problems, s)
				} else {
					out.Skipped = append(out.Skipped, s)
				}
			}
			out.TLS.ClientCAs = pool
			out.clientExpiry = bundleExpiry(data, p)
			problems = append(problems, out.clientExpiry.problems(t.ClientCAFile, p, now)...)
			out.TLS.ClientAuth = tls.RequireAndVerifyClientCert
			if t.ClientAuth == clientAuthOptional {
				out.TLS.ClientAuth = tls.VerifyClientCertIfGiven
			}
			if pool == nil && len(skipped) == 0 {
				problems = append(problems, Problem{File: t.ClientCAFile, Severity: Error,
					Text: "the file has no certificate authority",
					Hint: "add certificates in PEM, each with -----BEGIN CERTIFICATE-----"})
			}
			sum := sha256.Sum256(data)
			out.Text += fmt.Sprintf("; %s authorities, SHA-256 %x", p.other, sum[:4])
		}
	}
	if problems.Errors() > 0 {
		return nil, problems
	}
	out.Warnings = append(problems, out.Skipped...)
	return out, nil
}

// pairProblem finds out which of the two files is wrong.
func (of purpose) pairProblem(t *TLS, cert, key []byte, damage Problems, err error) Problem {
	p := Problem{File: t.CertFile, Severity: Error, Text: strings.TrimPrefix(err.Error(), "tls: "), Hint: "write the daemon's certificate in PEM, followed by intermediate certificates"}
	switch {
	case strings.Contains(err.Error(), "private key does not match"):
		p.Text = "the certificate does not belong to the key in " + t.KeyFile
		p.Hint = fmt.Sprintf("set %s and %s to a certificate and its own key", of.certKey, of.keyKey)
	case bytes.Contains(cert, []byte("PRIVATE KEY-----")) && !bytes.Contains(cert, []byte("-----BEGIN CERTIFICATE-----")):
		p.Text = "the " + of.certKey + " file contains a key, not a certificate"
		p.Hint = fmt.Sprintf("set %s to the certificate, and %s to the key", of.certKey, of.keyKey)
	case bytes.Contains(key, []byte("ENCRYPTED")):
		p.File, p.Text, p.Hint = t.KeyFile, "the key has a passphrase, but the daemon needs a key without one", "remove the passphrase: openssl pkey -in "+t.KeyFile+" -out FILE. Let only the daemon's user read FILE"
	case len(damage) > 0:
		p = damage[0]
		p.Severity = Error
	case strings.Contains(err.Error(), "key"):
		p.File, p.Hint = t.KeyFile, "write the key in PEM, without a passphrase: -----BEGIN PRIVATE KEY-----"
	}
	return p
}

// certificateText describes a certificate in a few words. The text depends on everything that clients receive, because
// a reload applies only certificates with another text.
func certificateText(pair *tls.Certificate) string {
	leaf := pair.Leaf
	sum := sha256.Sum256(leaf.Raw)
	text := fmt.Sprintf("certificate for %s, valid until %s, SHA-256 %x", CertificateNames(leaf), leaf.NotAfter.UTC().Format("2006-01-02 15:04"), sum[:8])
	if n := len(pair.Certificate) - 1; n > 0 {
		sum := sha256.Sum256(slices.Concat(pair.Certificate[1:]...))
		text += fmt.Sprintf(", %s, SHA-256 %x", count(n, "intermediate certificate"), sum[:4])
	}
	return text
}

// CertificateNames returns the names in a certificate, for people.
func CertificateNames(leaf *x509.Certificate) string {
	names := append([]string{}, leaf.DNSNames...)
	for _, ip := range leaf.IPAddresses {
		names = append(names, ip.String())
	}
	if len(names) == 0 {
		names = append(names, leaf.Subject.String())
	}
	return printable(strings.Join(names, ", "))
}

// leafProblems warns of a certificate that the other ends will not accept.
func (of purpose) leafProblems(file string, leaf *x509.Certificate, now time.Time) (out Problems) {
	warn := func(hint, format string, args ...any) {
		out = append(out, Problem{File: file, Severity: Warning, Text: fmt.Sprintf(format, args...), Hint: hint})
	}
	until := leaf.NotAfter.UTC().Format("2006-01-02 15:04")
	switch {
	case now.After(leaf.NotAfter):
		warn("renew the certificate", "the certificate expired on %s, and %s refuse it", until, of.others)
	case now.Before(leaf.NotBefore):
		warn("check the clock of this machine", "the certificate is not valid before %s, and %s refuse it",
			leaf.NotBefore.UTC().Format("2006-01-02 15:04"), of.others)
	case now.After(LeafExpiry(leaf).WarnAt):
		warn("renew the certificate", "the certificate expires soon, on %s", until)
	}
	if of == forClients && len(leaf.DNSNames)+len(leaf.IPAddresses) == 0 {
		warn("create a certificate with the daemon's names and addresses as subjectAltName", "the certificate has no alternative names, but clients check only these")
	}
	return out
}
