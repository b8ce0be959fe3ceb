// SPDX-License-Identifier: Apache-2.0

package config

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"strings"

	"evensong/internal/shared/textfile"
)

// Go's decoder skips the parts of a PEM file that it cannot read, and reports nothing. This file reports each of them.

var pemBegin = []byte("-----BEGIN")

// decodePEM is textfile.Decode. It also separates two blocks that cat has joined, because the first file had no final
// newline. Go's decoder would skip both.
func decodePEM(data []byte) (text []byte, line int, err error) {
	text, line, err = textfile.Decode(data)
	return bytes.ReplaceAll(text, []byte("----------BEGIN"), []byte("-----\n-----BEGIN")), line, err
}

// LoadKeyPair reads a certificate and its key, in each form that TLSCertificate and TLSKey may have. It refuses a
// chain of which it cannot use a part.
func LoadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, errCert := os.ReadFile(certFile)
	key, errKey := os.ReadFile(keyFile)
	if err := cmp.Or(errCert, errKey); err != nil {
		return tls.Certificate{}, err
	}
	pair, damage, err := keyPair(certFile, keyFile, cert, key)
	if len(damage) > 0 {
		err = fmt.Errorf("%s:%d: %s; %s", damage[0].File, damage[0].Line, damage[0].Text, damage[0].Hint)
	}
	return pair, err
}

// keyPair parses a certificate and its key. It also returns the parts of the chain that it skips, and after an
// error those of the key.
func keyPair(certFile, keyFile string, cert, key []byte) (pair tls.Certificate, damage Problems, err error) {
	certText, _, _ := decodePEM(cert) // empty after an error, which readBundle reports
	keyText, _, _ := decodePEM(key)
	pair, err = tls.X509KeyPair(certText, keyText)
	_, damage = readBundle(certFile, cert)
	if err != nil {
		_, inKey := readBundle(keyFile, key)
		damage = append(damage, inKey...)
	}
	return pair, damage, err
}

// DamageInPEM describes the first unusable part of a file, as the end of an error text. Empty: there is none.
func DamageInPEM(data []byte) string {
	_, skipped := readBundle("", data)
	if len(skipped) == 0 {
		return ""
	}
	return fmt.Sprintf(": line %d: %s; %s", skipped[0].Line, skipped[0].Text, skipped[0].Hint)
}

// ReadAuthorities returns the certificates of a bundle in PEM; nil: it has none. It warns of each part that it skips.
func ReadAuthorities(file string, data []byte) (pool *x509.CertPool, skipped Problems) {
	certificates, skipped := readBundle(file, data)
	if len(certificates) > 0 {
		pool = x509.NewCertPool()
	}
	for _, c := range certificates {
		pool.AddCert(c)
	}
	return pool, skipped
}

// The hints of the two mistakes in a bundle of authorities that admit holders whom the operator wants to keep out.
const (
	commentedHint = "remove the certificate, or the /*"
	revokedHint   = "remove the list, and replace the authority, or deny the revoked clients with access rules"
)

// admitsTooMany reports whether a warning of ReadAuthorities is about such a mistake.
func admitsTooMany(p Problem) bool { return p.Hint == commentedHint || p.Hint == revokedHint }

// readBundle returns the certificates of a file, and a warning for each block that is neither a certificate nor a key.
func readBundle(file string, data []byte) (certificates []*x509.Certificate, skipped Problems) {
	skip := func(line int, text, hint string) {
		p := Problem{File: file, Line: line, Col: 1, Severity: Warning, Text: printable(text), Hint: hint}
		skipped = append(skipped, p)
	}
	const again = "copy the whole certificate again, from -----BEGIN to -----END, without indentation"
	data, line, err := decodePEM(data)
	if err != nil {
		skip(line, err.Error(), "write the file in PEM; convert DER with: openssl x509 -inform der -in FILE")
		return nil, skipped
	}
	parts := bytes.Split(data, pemBegin)
	line = 1
	inComment := false // between /* and */, which mean nothing in PEM
	for i, part := range parts[1:] {
		before := parts[i]
		line += bytes.Count(before, []byte("\n"))
		startsLine := i == 0 && len(before) == 0 || bytes.HasSuffix(before, []byte("\n"))
		opened := bytes.LastIndex(append([]byte("\n"), before...), []byte("\n/*"))
		closed := bytes.LastIndex(before, []byte("*/"))
		inComment = opened > closed || inComment && closed < 0
		block, _ := pem.Decode(append(bytes.Clone(pemBegin), part...))
		switch {
		case block == nil || !startsLine || len(block.Headers) > 0 && block.Type == "CERTIFICATE":
			skip(line, "this block is damaged or incomplete, so the daemon does not use it", again)
		case strings.HasSuffix(block.Type, "PRIVATE KEY") || strings.HasSuffix(block.Type, "PARAMETERS"):
		case block.Type == "X509 CRL":
			skip(line, "the daemon does not use revocation lists, so it accepts revoked certificates", revokedHint)
		case block.Type != "CERTIFICATE":
			skip(line, "the daemon does not use a block of the type "+shown(block.Type),
				"remove it; if it is a certificate, convert it with: openssl x509 -in FILE")
		default:
			c, err := x509.ParseCertificate(block.Bytes)
			if err != nil && strings.Contains(err.Error(), "invalid ECDSA parameters") {
				skip(line, "the certificate has explicit curve parameters, as the openssl of macOS writes by default",
					"create a new key and certificate, and give openssl: -pkeyopt ec_param_enc:named_curve")
				continue
			}
			if err != nil {
				skip(line, "the daemon does not use this certificate: "+err.Error(), again)
				continue
			}
			certificates = append(certificates, c)
			if inComment {
				skip(line, textfile.OnlyHash+", so the daemon uses this certificate after /*", commentedHint)
			}
		}
	}
	inBlock := false
	for i, text := range bytes.Split(data, []byte("\n")) {
		isEnd := bytes.Contains(text, []byte("-----END"))
		if isEnd && !inBlock {
			skip(i+1, "this block has no line -----BEGIN, so the daemon does not use it", again)
		}
		inBlock = inBlock && !isEnd || bytes.Contains(text, pemBegin)
	}
	return certificates, skipped
}
