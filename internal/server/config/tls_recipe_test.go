// SPDX-License-Identifier: Apache-2.0

//go:build unix

package config

import (
	"crypto/x509"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"evensong/internal/testing/testtext"
)

// libreSSL gives openssl the defaults of macOS: explicit curve parameters, SHA-1, and no extensions.
const libreSSL = `
printf '[req]\ndistinguished_name=dn\n[dn]\n' >bare.cnf
export OPENSSL_CONF=bare.cnf
openssl() {
	case "$*" in
	*ec_param_enc* | x509*-sha256*) ;;
	*ec_paramgen_curve*) set -- "$@" -pkeyopt ec_param_enc:explicit ;;
	x509*) set -- "$@" -sha1 ;;
	esac
	command openssl "$@"
}
`

// certificateRecipe returns the commands of the manual.
func certificateRecipe(t *testing.T) string {
	t.Helper()
	_, err := exec.LookPath("openssl")
	if err != nil {
		t.Skip("needs openssl")
	}
	page := testtext.ReadFile(t, "../../../docs/security.md")
	_, recipe, _ := strings.Cut(string(page), "## TLS for clients")
	_, recipe, _ = strings.Cut(recipe, "```sh\n")
	recipe, _, _ = strings.Cut(recipe, "```")
	return recipe
}

// loadRecipe runs commands in a new working directory, and loads the certificates that they write.
func loadRecipe(t *testing.T, commands string) (*Certificate, error) {
	t.Helper()
	t.Chdir(t.TempDir())
	out, err := exec.CommandContext(t.Context(), "sh", "-ec", commands).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return LoadTLS(&Config{TLS: TLS{CertFile: "daemon.crt", KeyFile: "daemon.key", ClientCAFile: "ca.crt"}}, time.Now())
}

func TestCertificatesOfTheManual(t *testing.T) {
	const asPython = "openssl verify -x509_strict -purpose sslserver -CAfile ca.crt daemon.crt" // since 3.13
	recipe := certificateRecipe(t)
	for _, defaults := range []string{"", libreSSL} {
		c, err := loadRecipe(t, defaults+recipe+asPython)
		if err != nil {
			t.Fatal(err)
		}
		leaf := c.TLS.Certificates[0].Leaf
		_, err = leaf.Verify(x509.VerifyOptions{Roots: c.TLS.ClientCAs, DNSName: "db1.example.org"})
		if err != nil || len(c.Warnings) > 0 {
			t.Error(err, c.Warnings)
		}
	}
}

func TestExplicitCurveIsNamed(t *testing.T) {
	const remedy = "ec_param_enc:named_curve"
	_, err := loadRecipe(t, strings.ReplaceAll(certificateRecipe(t), remedy, "ec_param_enc:explicit"))
	if strings.Count(fmt.Sprint(err), remedy) != 2 || strings.Contains(fmt.Sprint(err), "in PEM") {
		t.Errorf("the certificate and the authority: %v", err)
	}
	_, err = LoadKeyPair("daemon.crt", "daemon.key")
	if !strings.Contains(fmt.Sprint(err), remedy) {
		t.Errorf("a client's certificate: %v", err)
	}
}
