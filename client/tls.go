// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
)

// secureScheme begins addresses that select the Evensong protocol over TLS.
const secureScheme = "evensongs://"

// WithTLS encrypts the session with TLS 1.3, in either protocol. It works with TCP addresses only. The daemon needs a
// certificate: the setting TLSCertificate.
//
// These fields of config matter most. A nil config is an empty one. WithTLS copies it.
//
//   - RootCAs are the authorities that may sign the daemon's certificate. Nil means the system's authorities.
//   - ServerName is the name in the daemon's certificate. Empty means the host of the address.
//   - Certificates identify this program, if the daemon asks for a certificate.
func WithTLS(config *tls.Config) Option {
	return func(o *options) { o.secure, o.tls = true, config }
}

// startTLS runs the client's side of the TLS handshake on nc. name is the daemon's host.
func startTLS(nc net.Conn, config *tls.Config, name string) (net.Conn, error) {
	config = cmp.Or(config, &tls.Config{}).Clone()
	if config.ServerName == "" {
		config.ServerName, _, _ = strings.Cut(name, "%") // certificates know no zones
	}
	config.MinVersion = max(config.MinVersion, tls.VersionTLS13)
	w := &witness{Conn: nc}
	c := tls.Client(w, config)
	if err := c.Handshake(); err != nil {
		if w.seen && w.first >= 0x80 {
			// The daemon refused the client before it read anything, or it does not support TLS.
			e := refusedWith(Code(w.first))
			e.Err = errNoTLS
			return nil, e
		}
		return nil, tlsError(err, config.ServerName)
	}
	return c, nil
}

// isEnd reports whether the daemon has closed the stream. With TLS, a killed daemon ends it without the closing
// message of TLS.
func isEnd(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) }

// errNoTLS is the cause of a refusal that arrived before TLS had started.
var errNoTLS = errors.New("TLS had not started")

// witness remembers the first byte that the daemon sent.
type witness struct {
	net.Conn
	first byte
	seen  bool
}

// Read implements net.Conn.
func (w *witness) Read(b []byte) (int, error) {
	n, err := w.Conn.Read(b)
	if n > 0 && !w.seen {
		w.first, w.seen = b[0], true
	}
	return n, err
}

// tlsError explains a failed TLS handshake. In TLS 1.3 the daemon judges the client's certificate after the
// handshake, so that error comes with the first read.
func tlsError(err error, name string) error {
	e := &Error{Code: ErrLost, Detail: "TLS", Err: err}
	because := func(code Code, format string, args ...any) {
		e.Code, e.Detail = code, fmt.Sprintf(format, args...)
	}
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		because(ErrAuth, "an unknown authority has signed the daemon's certificate; add that authority to RootCAs in the tls.Config for WithTLS")
	} else if h, ok := errors.AsType[x509.HostnameError](err); ok {
		names := append([]string{}, h.Certificate.DNSNames...)
		for _, ip := range h.Certificate.IPAddresses {
			names = append(names, ip.String())
		}
		because(ErrAuth, "the daemon's certificate is for %s, not for %s; dial a name in the certificate, or set ServerName in the tls.Config for WithTLS", strings.Join(names, ", "), name)
	} else if i, ok := errors.AsType[x509.CertificateInvalidError](err); ok && i.Reason == x509.Expired {
		because(ErrAuth, "the daemon's certificate has expired or is not valid yet; renew it, or check the clocks of both machines")
	} else if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		because(ErrAuth, "this program does not accept the daemon's certificate")
	} else if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		because(ErrLost, "the server does not speak TLS; dial without TLS, or set TLSCertificate and TLSKey at the daemon")
	} else if o, ok := errors.AsType[*net.OpError](err); ok && o.Op == "remote error" {
		switch text := o.Err.Error(); {
		case strings.Contains(text, "handshake failure"):
			because(ErrLost, "the daemon does not offer TLS; dial without TLS, or set TLSCertificate and TLSKey at the daemon")
		case strings.Contains(text, "certificate required"):
			because(ErrAuth, "the daemon requires a client certificate; set Certificates in the tls.Config for WithTLS")
		case strings.Contains(text, "certificate"):
			because(ErrAuth, "the daemon rejected this program's certificate; it must be valid, for use by clients, and signed by an authority in the daemon's TLSClientCA")
		}
	}
	return e
}
