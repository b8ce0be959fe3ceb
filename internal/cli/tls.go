// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"

	"evensong/client"
	"evensong/internal/server/config"
)

// Prefixes of addresses.
const (
	nativeScheme = "evensong://"
	secureScheme = "evensongs://"
)

// IsNative reports whether an address selects the Evensong protocol.
func IsNative(address string) bool {
	return strings.HasPrefix(address, nativeScheme) || strings.HasPrefix(address, secureScheme)
}

// TLS holds the settings for TLS, from flags and environment.
type TLS struct {
	// Use selects TLS for addresses without evensongs://.
	Use bool
	// CA is a file with the trusted authorities. Empty means the system's.
	CA string
	// Cert and Key are files with the client certificate and its key. Both are empty without one.
	Cert, Key string
	// Implied is set if the files come from the environment. Sessions without TLS then ignore them. Flags for these
	// files would be a mistake.
	Implied bool
}

// Secure reports whether a session with this address uses TLS.
func (t *TLS) Secure(address string) bool { return t.Use || strings.HasPrefix(address, secureScheme) }

// options returns the options of client.Dial for an address. Its errors are mistakes of the user.
func (t *TLS) options(address string) ([]client.Option, error) {
	if !t.Secure(address) {
		if !t.Implied && t.CA+t.Cert+t.Key != "" {
			err := fmt.Errorf("--ca, --cert and --key need TLS, but %s does not use TLS", address)
			return nil, &ExitError{Code: ExitUsage, Err: err, Hint: "use an evensongs:// address, or add --tls"}
		}
		return nil, nil
	}
	config, err := t.Config()
	if err != nil {
		return nil, err
	}
	return []client.Option{client.WithTLS(config)}, nil
}

// Config reads the files. Its errors are mistakes of the user.
func (t *TLS) Config() (*tls.Config, error) {
	wrong := func(hint, format string, args ...any) (*tls.Config, error) {
		return nil, &ExitError{Code: ExitUsage, Err: fmt.Errorf(format, args...), Hint: hint}
	}
	if (t.Cert == "") != (t.Key == "") {
		return wrong("set both --cert and --key", "only one of --cert and --key is set")
	}
	secure := &tls.Config{}
	if t.CA != "" {
		data, err := os.ReadFile(t.CA)
		if err != nil {
			return wrong("choose a PEM file with certificate authorities", "--ca: %w", err)
		}
		secure.RootCAs, _ = config.ReadAuthorities(t.CA, data) // the handshake reports a missing authority
		if secure.RootCAs == nil {
			return wrong("choose a PEM file with certificates, each with -----BEGIN CERTIFICATE-----",
				"--ca %s: the file has no certificate%s", t.CA, config.DamageInPEM(data))
		}
	}
	if t.Cert != "" {
		pair, err := config.LoadKeyPair(t.Cert, t.Key)
		if err != nil {
			return wrong("set --cert to a certificate and --key to its key, both in PEM", "--cert %s, --key %s: %w", t.Cert, t.Key, err)
		}
		// Show the certificate even if the daemon names other authorities, so that its answer explains the problem.
		secure.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
	}
	return secure, nil
}

// skippedIn returns a sentence about the first part of a bundle that the command could not use. Empty: there is none.
func skippedIn(file string) string {
	data, _ := os.ReadFile(file) // Config has reported a file that it cannot read
	_, skipped := config.ReadAuthorities(file, data)
	if len(skipped) == 0 {
		return ""
	}
	return ". Also check " + skipped[0].String()
}

// tlsHint returns the next step after an error that has to do with TLS, or an empty text.
func tlsHint(err error, t *TLS) string {
	said, _ := errors.AsType[*client.Error](err)
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
			if t.CA != "" {
				return "none of the authorities in " + t.CA + " (--ca, EVENSONG_CA) has signed " +
					"the daemon's certificate; ask the daemon's operator for the right file" + skippedIn(t.CA)
			}
			return "set --ca FILE (or EVENSONG_CA) to the certificate authority that signed the daemon's certificate"
		}
		return "ask the daemon's operator to renew the certificate, or connect to a name in the certificate"
	}
	if o, ok := errors.AsType[*net.OpError](err); ok && o.Op == "remote error" && strings.Contains(o.Err.Error(), "certificate") {
		return "set --cert FILE and --key FILE (or EVENSONG_CERT and EVENSONG_KEY) to a certificate that the daemon accepts"
	}
	isRefused := said != nil && said.Code == client.ErrAuth
	if isRefused && (said.Reason == "plain" || said.Reason == "before-auth") {
		return "if this daemon requires TLS, use evensongs://HOST:PORT. For an authority that your system does not know, also set --ca FILE or EVENSONG_CA"
	}
	return ""
}

// isWithoutTLS reports whether a session failed because the server does not support TLS.
func isWithoutTLS(err error) bool {
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		return true
	}
	o, ok := errors.AsType[*net.OpError](err)
	return ok && o.Op == "remote error" && strings.Contains(o.Err.Error(), "handshake failure")
}
