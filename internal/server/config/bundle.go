// SPDX-License-Identifier: Apache-2.0

package config

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"os"
	"slices"
	"strings"

	"evensong/internal/shared/textfile"
)

// Go's decoder skips the parts of a PEM file that it cannot read, and reports nothing. This file reports each of them.

// addedLineEnd ends a line that has no end in the file. Its spaces tell it from the line ends of the file.
const addedLineEnd = " \t \n"

var pemBegin = []byte("-----BEGIN")

// mendPEM converts UTF-16, and undoes the two accidents of joining files: a byte order mark before a block, and a
// missing line end.
func mendPEM(data []byte) []byte {
	isMixed := bytes.Contains(data, pemBegin) && bytes.IndexByte(data, 0) >= 0
	if !isMixed { // of a mixed file, only the blocks in ASCII count, and readBundle warns
		data, _ = textfile.Lines(data)
	}
	data = bytes.ReplaceAll(data, []byte(textfile.Mark), nil)
	return bytes.ReplaceAll(data, []byte("----------BEGIN"), []byte("-----"+addedLineEnd+"-----BEGIN"))
}

// LoadKeyPair reads a certificate and its key, in each form that TLSCertificate and TLSKey may have.
func LoadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := os.ReadFile(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := os.ReadFile(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	pair, err := tls.X509KeyPair(mendPEM(cert), mendPEM(key))
	if err != nil && HasExplicitCurve(cert) {
		return pair, fmt.Errorf("%s; %s", ExplicitCurveText, ExplicitCurveHint)
	}
	if err != nil {
		return pair, fmt.Errorf("%w%s", err, cmp.Or(DamageInPEM(cert), DamageInPEM(key)))
	}
	return pair, nil
}

// The cause and the remedy if HasExplicitCurve is true.
const (
	ExplicitCurveText = "the certificate has explicit curve parameters, as the openssl of macOS writes by default"
	ExplicitCurveHint = "create a new key and certificate, and give openssl: -pkeyopt ec_param_enc:named_curve"
)

// HasExplicitCurve reports whether a file has a certificate that does not name its curve, which Go requires.
func HasExplicitCurve(data []byte) bool {
	_, skipped := readBundle("", data)
	return slices.ContainsFunc(skipped, func(p Problem) bool { return p.Hint == ExplicitCurveHint })
}

// DamageInPEM says why a file has no block in PEM, as the end of an error text. Empty: the file has a block, or is
// another kind of text.
func DamageInPEM(data []byte) string {
	data = mendPEM(data)
	block, _ := pem.Decode(data)
	begins := bytes.Contains(data, pemBegin)
	ends := bytes.Contains(data, []byte("-----END"))
	switch {
	case block != nil:
		return ""
	case isPEMInBase64(data):
		return ": the file is still in base64, as in a Kubernetes Secret; decode it with base64 -d"
	case bytes.IndexByte(data, 0) >= 0:
		return ": the file has binary data, such as DER or UTF-32"
	case begins && ends:
		return ": the block is damaged; it must have no comments, no indentation and only ASCII"
	case begins:
		return ": the line -----END is missing"
	case ends:
		return ": the line -----BEGIN is missing"
	}
	return ""
}

// isPEMInBase64 reports whether a file is the base64 encoding of a file in PEM.
func isPEMInBase64(data []byte) bool {
	decoded, _ := base64.StdEncoding.AppendDecode(nil, bytes.Join(bytes.Fields(data), nil)) // a valid start suffices
	return bytes.Contains(decoded, pemBegin)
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
		p := Problem{File: file, Line: line, Col: min(line, 1), Severity: Warning, Text: printable(text), Hint: hint}
		skipped = append(skipped, p)
	}
	const again = "copy the whole certificate again, from -----BEGIN to -----END, without indentation"
	data = mendPEM(data)
	parts := bytes.Split(data, pemBegin)
	line := 1
	inComment := false // between /* and */, which mean nothing in PEM
	for i, part := range parts[1:] {
		before := parts[i]
		line += bytes.Count(before, []byte("\n")) - bytes.Count(before, []byte(addedLineEnd))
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
				skip(line, ExplicitCurveText+", so the daemon does not use it", ExplicitCurveHint)
				continue
			}
			if err != nil {
				skip(line, "the daemon does not use this certificate: "+err.Error(), again)
				continue
			}
			certificates = append(certificates, c)
			if inComment {
				cause, _ := textfile.NoComment("/*")
				skip(line, cause+", so the daemon uses this certificate after /*", commentedHint)
			}
		}
	}
	if bytes.Count(data, []byte("-----END")) >= len(parts) {
		skip(0, "a block has no line -----BEGIN, so the daemon does not use it", again)
	}
	if bytes.IndexByte(data, 0) >= 0 {
		skip(0, "the file has binary data, such as DER or a part in UTF-16, which the daemon does not use",
			"write each certificate in PEM, as ASCII; convert DER with: openssl x509 -inform der -in FILE")
	}
	return certificates, skipped
}
