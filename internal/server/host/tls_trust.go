// SPDX-License-Identifier: Apache-2.0

package host

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"maps"
	"slices"
	"time"
)

// A connection can last for months, but a handshake checks its certificate only once. So the host keeps the
// certificates of all connections with TLS, at each door, and checks them again when the authorities change.

// trusted describes a connection that has passed its handshake.
type trusted struct {
	socket     io.Closer
	admittedBy *tls.Config
	chain      []*x509.Certificate // as the client has sent it
	isVerified bool
}

// FollowTLS closes socket as soon as the settings of TLS would refuse the client of a handshake. before is the result
// of TLS before that handshake. Call release when the connection has ended.
func (h *Host) FollowTLS(socket io.Closer, before *tls.Config, state *tls.ConnectionState) (release func()) {
	return h.core.tls.follow(socket, before, state)
}

func (s *tlsSide) follow(socket io.Closer, before *tls.Config, state *tls.ConnectionState) (release func()) {
	c := &trusted{socket, before, state.PeerCertificates, len(state.VerifiedChains) > 0}
	s.mu.Lock()
	s.trusted[c] = struct{}{}
	s.mu.Unlock()
	err := c.check(s.config.Load()) // the settings can change during a handshake
	if err != nil {
		_ = socket.Close()
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.trusted, c)
	}
}

// CloseUntrusted closes the connections that the present settings of TLS refuse. Call it after Reconfigure, but not in
// the loop: it may verify a certificate for each connection.
func (h *Host) CloseUntrusted() {
	s := h.core.tls
	s.mu.Lock()
	all := slices.Collect(maps.Keys(s.trusted))
	s.mu.Unlock()
	var last error
	closed := 0
	for _, c := range all {
		err := c.check(s.config.Load())
		if err != nil {
			_ = c.socket.Close()
			last = err
			closed++
		}
	}
	if closed > 0 {
		h.Config().Logger.Warn("TLS: closing connections that the new TLSClientCA does not admit", "connections", closed,
			"reason", last.Error())
	}
}

// check returns an error if config refuses the client. config is nil if the daemon has no certificate any more.
func (c *trusted) check(config *tls.Config) error {
	if config == c.admittedBy {
		return nil
	}
	verifies := config != nil && config.ClientAuth >= tls.VerifyClientCertIfGiven
	switch {
	case c.isVerified && !verifies: // access rules would still match the name in the certificate
		return errors.New("the daemon has no authority for a client's certificate")
	case !c.isVerified && verifies && config.ClientAuth == tls.RequireAndVerifyClientCert:
		return errors.New("a client has no certificate")
	case !c.isVerified || c.admittedBy != nil && config.ClientCAs.Equal(c.admittedBy.ClientCAs):
		return nil
	}
	options := x509.VerifyOptions{
		Roots: config.ClientCAs, Intermediates: x509.NewCertPool(), CurrentTime: time.Now(),
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	for _, link := range c.chain[1:] {
		options.Intermediates.AddCert(link)
	}
	// A connection may outlive its certificate. So a further authority must not close it.
	if options.CurrentTime.After(c.chain[0].NotAfter) {
		options.CurrentTime = c.chain[0].NotAfter
	}
	_, err := c.chain[0].Verify(options)
	return err
}
