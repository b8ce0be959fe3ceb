// SPDX-License-Identifier: Apache-2.0

package host

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"evensong/internal/proto/access"
	"evensong/internal/server/tlsgate"
	"evensong/internal/shared/errno"
)

// TLS of clients. A connection over TCP whose first byte is recordHandshake begins with a TLS hello (evensong-protocol
// 2.6). From there on crypto/tls is between the connection and its session. The session was accepted with the
// connection, so its deadline for the handshake and the bounds on sessions also apply to TLS. The machine learns the
// result of the TLS handshake before it gets any byte. docs/decisions/0012-tls-of-clients.md has the reasons for this
// design.

const (
	// recordHandshake is the first byte of a TLS connection. No client's protocol begins with it.
	recordHandshake = 0x16
	// maxCertName bounds the name in a client's certificate, in bytes. A longer one is refused, because its beginning
	// might be another client's name.
	maxCertName = 255
	// tlsIdleBytes is the buffer of a direction with little traffic, and tlsBytes, the size of a TLS record, that of
	// one with much. A direction returns to the small one after idleReads short reads.
	tlsIdleBytes = 1 << 10
	tlsBytes     = 16 << 10
)

// tlsSide has the common state of a host's connections with TLS.
type tlsSide struct {
	config atomic.Pointer[tls.Config] // nil: no TLS. A reload replaces it
	gate   tlsgate.Gate
	stats  *Stats
	wg     sync.WaitGroup // goroutines of connections (epoll loop)

	mu      sync.Mutex
	trusted map[*trusted]struct{} // see tls_trust.go
}

func newTLSSide(config *tls.Config, stats *Stats) *tlsSide {
	s := &tlsSide{gate: tlsgate.New(), stats: stats}
	s.trusted = map[*trusted]struct{}{}
	s.set(config)
	return s
}

// set applies another configuration to new connections.
func (s *tlsSide) set(config *tls.Config) {
	if config != nil {
		config = hardened(config)
	}
	s.config.Store(config)
}

// TLS returns the configuration for new connections, which the caller must not change; nil: there is no certificate.
func (h *Host) TLS() *tls.Config { return h.core.tls.config.Load() }

// hardened returns a copy of a program's configuration with our bounds. They also apply to configurations that it
// chooses for single clients.
func hardened(config *tls.Config) *tls.Config {
	config = config.Clone()
	// Sessions are long, so resumption would save nothing, and it would restore rights that a reload has revoked.
	config.SessionTicketsDisabled = true
	config.MinVersion = max(config.MinVersion, tls.VersionTLS13)
	if choose := config.GetConfigForClient; choose != nil {
		config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			chosen, err := choose(hello)
			if chosen != nil {
				chosen = hardened(chosen)
			}
			return chosen, err
		}
	}
	return config
}

// server returns the daemon's side of TLS on c, before the handshake.
func (s *tlsSide) server(c net.Conn, config *tls.Config) (*tls.Conn, *tlsgate.Conn) {
	g := s.gate.Wrap(patient{c})
	return tls.Server(g, config), g
}

// handshake runs the server's side of the handshake on c, and returns the name in the client's certificate. It ends
// with the connection.
func (s *tlsSide) handshake(c *tls.Conn, g *tlsgate.Conn) (cert access.CertName, err error) {
	s.stats.TLSHandshakes.Add(1)
	err = g.Handshake(c)
	if err == nil {
		cert, err = CertName(c.ConnectionState().VerifiedChains)
	}
	if err != nil {
		s.stats.TLSFailures.Add(1)
		return access.CertName{}, err
	}
	return cert, nil
}

// CertName returns the name in a client's certificate: its common name, or else the first DNS name or URI among its
// alternative names; empty if there is no certificate or no name in it. A certificate without a verified authority has
// no name: a program may accept one, but any client can write any name into it.
func CertName(verified [][]*x509.Certificate) (access.CertName, error) {
	if len(verified) == 0 {
		return access.CertName{}, nil
	}
	c := verified[0][0] // each chain begins with it
	name := c.Subject.CommonName
	switch {
	case name != "":
	case len(c.DNSNames) > 0:
		name = c.DNSNames[0]
	case len(c.URIs) > 0:
		name = c.URIs[0].String()
	}
	if len(name) > maxCertName {
		return access.CertName{}, fmt.Errorf("the name in the client's certificate has %d bytes, more than %d",
			len(name), maxCertName)
	}
	return access.CertName{Text: name, IsCommon: c.Subject.CommonName != "", IsBlank: name == ""}, nil
}

// handshakeText explains a failed handshake, with advice.
func handshakeText(err error) string {
	text := strings.TrimPrefix(err.Error(), "tls: ")
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		return text + "; the client probably does not use TLS"
	}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return text + "; check the client's certificate, and that TLSClientCA contains its authority"
	}
	for _, h := range []struct{ part, hint string }{
		{"didn't provide a certificate", "TLSClientCA is set, so clients need a certificate; TLSClientAuth = optional also admits clients without one"},
		{"unknown certificate authority", "the client does not trust the authority that signed TLSCertificate; give the client that authority's certificate"},
		{"bad certificate", "the client rejects TLSCertificate; check its names and dates, and that the client trusts its authority"},
		{"bad record MAC", "OpenSSL clients (Python, curl) report this error if they reject TLSCertificate; check its names and dates, and that the client trusts its authority"},
		{"certificate expired", "renew TLSCertificate"},
		{"protocol version", "clients need TLS 1.3"},
		{"unsupported versions", "clients need TLS 1.3"},
	} {
		if strings.Contains(text, h.part) {
			return text + "; " + h.hint
		}
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, net.ErrClosed) {
		return "the client closed the connection"
	}
	return text
}

// patient is a client's connection that outlasts a lack of kernel memory. TLS runs on top of it.
type patient struct{ net.Conn }

// Write implements net.Conn. It tries again if the kernel has no memory: that is not the client's fault, and crypto/tls
// writes nothing after a failed write.
func (p patient) Write(b []byte) (int, error) {
	n, err := p.Conn.Write(b)
	for errno.Is(err, syscall.ENOBUFS) || errors.Is(err, syscall.ENOMEM) {
		time.Sleep(memoryPause)
		var more int
		more, err = p.Conn.Write(b[n:])
		n += more
	}
	return n, err
}

// SetWriteDeadline does nothing: crypto/tls allows more time for the last record of a connection than the loop.
func (patient) SetWriteDeadline(time.Time) error { return nil }

// pump copies until one of the two ends, and returns which one.
func pump(to io.Writer, from io.Reader) (readErr, writeErr error) {
	b := make([]byte, tlsIdleBytes)
	for small := 0; ; {
		n, err := from.Read(b)
		if n > 0 {
			if _, err := to.Write(b[:n]); err != nil {
				return nil, err
			}
			if small++; n > tlsIdleBytes {
				small = 0
			}
			switch {
			case n == len(b) && n < tlsBytes:
				b = make([]byte, tlsBytes)
			case small >= idleReads && len(b) > tlsIdleBytes:
				b = make([]byte, tlsIdleBytes)
			}
		}
		if err != nil {
			return err, nil
		}
	}
}
