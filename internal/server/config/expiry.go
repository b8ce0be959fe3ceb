// SPDX-License-Identifier: Apache-2.0

package config

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"time"
)

// ExpirySoon is how long before the end of a certificate the warnings begin at the earliest.
const ExpirySoon = 14 * 24 * time.Hour

// Expiry is the end of a certificate that clients depend on.
type Expiry struct {
	At        time.Time // zero: there is no such certificate
	WarnAt    time.Time // from then on, less than ExpirySoon and less than a quarter of the lifetime remain
	Authority string    // describes the certificate; empty: it is the daemon's own
}

// LeafExpiry returns the end of the daemon's own certificate.
func LeafExpiry(c *x509.Certificate) Expiry {
	return Expiry{At: c.NotAfter, WarnAt: c.NotAfter.Add(-min(ExpirySoon, c.NotAfter.Sub(c.NotBefore)/4))}
}

func expiryOf(role string, c *x509.Certificate) Expiry {
	e := LeafExpiry(c)
	e.Authority = fmt.Sprintf("%s %q", role, c.Subject)
	return e
}

// CheckRenewal returns an error if next must not replace old, because only old is valid at now.
func CheckRenewal(old, next *tls.Certificate, now time.Time) error {
	if checkDates(old, now) != nil {
		return nil
	}
	return checkDates(next, now)
}

// checkDates returns why a certificate is not valid at now. If its issuer follows it, that must be valid, too.
func checkDates(pair *tls.Certificate, now time.Time) error {
	check := func(what string, c *x509.Certificate) error {
		switch {
		case now.Before(c.NotBefore):
			return fmt.Errorf("%s begins at %s UTC, and the daemon switches to it then", what, c.NotBefore.UTC().Format(time.DateTime))
		case now.After(c.NotAfter):
			return fmt.Errorf("%s expired at %s UTC; renew it", what, c.NotAfter.UTC().Format(time.DateTime))
		}
		return nil
	}
	if err := check("the new certificate", pair.Leaf); err != nil {
		return err
	}
	var issuerErr error
	for _, der := range pair.Certificate[1:] {
		c, err := x509.ParseCertificate(der)
		if err != nil || !bytes.Equal(c.RawSubject, pair.Leaf.RawIssuer) {
			continue
		}
		issuerErr = check("the issuer of the new certificate", c)
		if issuerErr == nil {
			break
		}
	}
	return issuerErr
}

// ChainExpiries returns the ends of the certificates that the daemon serves after its own.
func ChainExpiries(pair *tls.Certificate) (list []Expiry) {
	for i := 1; i < len(pair.Certificate); i++ {
		c, err := x509.ParseCertificate(pair.Certificate[i])
		if err == nil {
			list = append(list, expiryOf("intermediate authority", c))
		}
	}
	return list
}

// bundleExpiry returns the last end among the authorities of clients, because a bundle often keeps a replaced one.
func bundleExpiry(data []byte, p purpose) Expiry {
	list, _ := readBundle("", data)
	if len(list) == 0 {
		return Expiry{}
	}
	byEnd := func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }
	return expiryOf(p.other+" authority", slices.MaxFunc(list, byEnd))
}

// ClientExpiry returns the end of TLSClientCA. It is zero for a program's x509.CertPool, which does not show its dates.
func (c *Certificate) ClientExpiry() Expiry {
	if c == nil {
		return Expiry{}
	}
	return c.clientExpiry
}

// problems warns of an authority that has expired, or will soon.
func (e Expiry) problems(file string, p purpose, now time.Time) Problems {
	if e.At.IsZero() || !now.After(e.WarnAt) {
		return nil
	}
	verb := "expires soon,"
	if now.After(e.At) {
		verb = "expired"
	}
	text := fmt.Sprintf("the certificate of the %s %s on %s", e.Authority, verb, e.At.UTC().Format("2006-01-02 15:04"))
	return Problems{{File: file, Severity: Warning, Text: text, Hint: "renew it, or " + p.others + " cannot connect"}}
}

// NewWarnings returns the warnings about expiry that have become due between two times. c may be nil.
func (c *Certificate) NewWarnings(setting string, since, now time.Time) (out Problems) {
	if c == nil || len(c.TLS.Certificates) == 0 {
		return nil
	}
	of, pair := forClients, &c.TLS.Certificates[0]
	if c.Trust != nil {
		of = forPeers
	}
	isDue := func(e Expiry) bool {
		hasPassed := func(t time.Time) bool { return !since.After(t) && now.After(t) }
		return hasPassed(e.WarnAt) || hasPassed(e.At)
	}
	if pair.Leaf != nil && isDue(LeafExpiry(pair.Leaf)) {
		out = of.leafProblems(setting, pair.Leaf, now)
	}
	for _, e := range append(ChainExpiries(pair), c.clientExpiry) {
		if isDue(e) {
			out = append(out, e.problems(setting, of, now)...)
		}
	}
	return out
}
