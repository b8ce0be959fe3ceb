// SPDX-License-Identifier: Apache-2.0

package config

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"time"
)

// Expiry is the end of a certificate that clients depend on.
type Expiry struct {
	At        time.Time // zero: there is no such certificate
	Authority string    // describes the certificate; empty: it is the daemon's own
}

// Sooner returns the earlier of two ends.
func (e Expiry) Sooner(other Expiry) Expiry {
	if e.At.IsZero() || (!other.At.IsZero() && other.At.Before(e.At)) {
		return other
	}
	return e
}

func expiryOf(role string, c *x509.Certificate) Expiry {
	return Expiry{c.NotAfter, fmt.Sprintf("%s %q", role, c.Subject)}
}

// ChainExpiry returns the first end among the certificates that the daemon serves after its own.
func ChainExpiry(pair *tls.Certificate) (first Expiry) {
	for i := 1; i < len(pair.Certificate); i++ {
		c, err := x509.ParseCertificate(pair.Certificate[i])
		if err == nil {
			first = first.Sooner(expiryOf("intermediate authority", c))
		}
	}
	return first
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
	if e.At.IsZero() || !now.Add(ExpirySoon).After(e.At) {
		return nil
	}
	verb := "expires soon,"
	if now.After(e.At) {
		verb = "expired"
	}
	text := fmt.Sprintf("the certificate of the %s %s on %s", e.Authority, verb, e.At.UTC().Format("2006-01-02 15:04"))
	return Problems{{File: file, Severity: Warning, Text: text, Hint: "renew it, or " + p.others + " cannot connect"}}
}
