// SPDX-License-Identifier: Apache-2.0

package streams

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"
)

// Trust is the mutual TLS between daemons, for both roles (STR-12). It never changes: a renewal makes another one.
type Trust struct {
	base           *tls.Config
	dials, accepts *tls.Config
}

// NewTrust derives mutual TLS 1.3 from the daemon's certificate, the authorities in RootCAs, and the name in
// ServerName, which the certificates of all daemons must have. The errors name the fields of cfg.
func NewTrust(cfg *tls.Config) (*Trust, error) {
	switch {
	case len(cfg.Certificates) == 0 && cfg.GetCertificate == nil:
		return nil, errors.New("set Certificates or GetCertificate to this daemon's certificate")
	case cfg.RootCAs == nil:
		return nil, errors.New("set RootCAs to the authorities that sign the daemons' certificates")
	case cfg.ServerName == "":
		return nil, errors.New("set ServerName to a DNS name or URI that only the daemons' certificates have")
	case cfg.ClientCAs != nil && !cfg.ClientCAs.Equal(cfg.RootCAs):
		return nil, errors.New("remove ClientCAs: RootCAs has the authorities for both directions")
	case cfg.InsecureSkipVerify, cfg.GetConfigForClient != nil:
		return nil, errors.New("remove InsecureSkipVerify and GetConfigForClient: daemons always verify each other")
	case cfg.MaxVersion != 0 && cfg.MaxVersion < tls.VersionTLS13:
		return nil, errors.New("remove MaxVersion: daemons need TLS 1.3")
	}
	t := &Trust{base: cfg.Clone()}
	t.dials, t.accepts = t.role(x509.ExtKeyUsageServerAuth), t.role(x509.ExtKeyUsageClientAuth)
	return t, nil
}

// role returns the configuration for the end whose peer needs a certificate for usage.
func (t *Trust) role(usage x509.ExtKeyUsage) *tls.Config {
	c := t.base.Clone()
	c.MinVersion = tls.VersionTLS13
	c.SessionTicketsDisabled = true // resumption would restore trust that a renewal has revoked
	c.DynamicRecordSizingDisabled = true
	// VerifyConnection replaces the checks of crypto/tls, which accept wildcards and know no URIs.
	c.InsecureSkipVerify = true
	c.ClientAuth, c.ClientCAs = tls.RequireAnyClientCert, nil
	c.VerifyPeerCertificate = nil
	c.VerifyConnection = func(state tls.ConnectionState) error {
		err := t.verifyHandshake(state, usage)
		if err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: state.PeerCertificates, Err: err}
		}
		return nil
	}
	if strings.Contains(c.ServerName, ":") {
		c.ServerName = "" // a hello of TLS carries only DNS names
	}
	if c.GetClientCertificate == nil && c.GetCertificate != nil {
		c.GetClientCertificate = func(info *tls.CertificateRequestInfo) (*tls.Certificate, error) {
			pair, err := t.base.GetCertificate(&tls.ClientHelloInfo{
				ServerName: c.ServerName, SignatureSchemes: info.SignatureSchemes,
				SupportedVersions: []uint16{tls.VersionTLS13},
			})
			if pair == nil && err == nil {
				err = errors.New("GetCertificate has returned no certificate")
			}
			return pair, err
		}
	}
	return c
}

// verifyHandshake verifies a peer, and then calls the further checks of the program.
func (t *Trust) verifyHandshake(state tls.ConnectionState, usage x509.ExtKeyUsage) (err error) {
	state.VerifiedChains, err = t.verify(state.PeerCertificates, t.now(), usage)
	if err == nil && t.base.VerifyPeerCertificate != nil {
		var raw [][]byte
		for _, c := range state.PeerCertificates {
			raw = append(raw, c.Raw)
		}
		err = t.base.VerifyPeerCertificate(raw, state.VerifiedChains)
	}
	if err == nil && t.base.VerifyConnection != nil {
		err = t.base.VerifyConnection(state)
	}
	return err
}

func (t *Trust) now() time.Time {
	if t.base.Time != nil {
		return t.base.Time()
	}
	return time.Now()
}

// verify checks a chain against the authorities and the name.
func (t *Trust) verify(chain []*x509.Certificate, at time.Time, usage x509.ExtKeyUsage) ([][]*x509.Certificate, error) {
	if len(chain) == 0 {
		return nil, errors.New("there is no certificate")
	}
	options := x509.VerifyOptions{
		Roots: t.base.RootCAs, Intermediates: x509.NewCertPool(), CurrentTime: at, KeyUsages: []x509.ExtKeyUsage{usage},
	}
	for _, c := range chain[1:] {
		options.Intermediates.AddCert(c)
	}
	chains, err := chain[0].Verify(options)
	if err != nil {
		return nil, err
	}
	name := t.base.ServerName
	isName := func(s string) bool { return strings.EqualFold(s, name) }
	isURI := func(u *url.URL) bool { return u.String() == name }
	if !slices.ContainsFunc(chain[0].DNSNames, isName) && !slices.ContainsFunc(chain[0].URIs, isURI) {
		return nil, fmt.Errorf("the certificate lacks the alternative name %q", name)
	}
	return chains, nil
}

// CheckOwn returns the error with which a daemon that has this trust would refuse a chain, in either role.
func (t *Trust) CheckOwn(chain []*x509.Certificate, at time.Time) error {
	_, err := t.verify(chain, at, x509.ExtKeyUsageServerAuth)
	if err == nil {
		_, err = t.verify(chain, at, x509.ExtKeyUsageClientAuth)
	}
	return err
}

// recheck verifies the peer of an open connection. A connection may outlive its certificate, so a further authority
// must not close it.
func (t *Trust) recheck(chain []*x509.Certificate) error {
	at := t.now()
	if at.After(chain[0].NotAfter) {
		at = chain[0].NotAfter
	}
	_, err := t.verify(chain, at, x509.ExtKeyUsageAny)
	return err
}
