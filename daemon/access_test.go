// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"crypto/tls"
	"errors"
	"net/netip"
	"strings"
	"testing"

	"evensong/client"
	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testwait"
)

// TestAccessRules: an embedded daemon judges its clients by rules.
func TestAccessRules(t *testing.T) {
	cfg := Config{
		Name: "a", Cluster: t.Name(), Bind: loopback, Listen: []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:0")},
		AccessRules: "allow open user=alice\nallow join group=chat*\n", AccessDeny: true,
	}
	d := startOnSockets(t.Context(), t, cfg)
	addr := d.ListenAddrs()[0].String()
	if _, err := client.Dial(t.Context(), addr, client.WithName("bob")); !errors.Is(err, client.ErrAuth) {
		t.Errorf("bob: %v", err)
	}
	alice, err := client.Dial(t.Context(), addr, client.WithName("alice"))
	if err != nil {
		t.Fatal(err)
	}
	defer alice.Close()
	for _, group := range []string{"secret", "chat"} {
		if err := alice.Join(t.Context(), group); err != nil {
			t.Fatal(err)
		}
	}
	ev, err := alice.Next(testwait.Context(t))
	if r, ok := ev.(*client.Rejected); err != nil || !ok || r.Request != client.RequestJoin || r.GroupName() != "secret" {
		t.Errorf("got %v, %v", ev, err)
	}
	ev, err = alice.Next(testwait.Context(t))
	if v, ok := ev.(*client.View); err != nil || !ok || v.Group != "chat" {
		t.Errorf("got %v, %v", ev, err)
	}
}

// The fields of a Config have the checks of a file: a protection that keeps no client out is an error.
func TestProtectionWithoutEffect(t *testing.T) {
	for rules, want := range map[string]string{
		"allow open\nalow join\n":      "AccessRules:2:1: error: a rule begins with allow or deny",
		"# generated\n":                "has no access rules",
		`deny read space="a, b"`:       "does not match the plain name",
		"deny open cert=bob":           "set ClientAuth and ClientCAs in Config.TLS",
		"allow read,change user=alice": "each client chooses its own user",
	} {
		cfg := Config{Name: "a", Bind: loopback, AccessRules: rules}
		if _, err := Start(t.Context(), cfg); !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", rules, err)
		}
	}
}

func TestRequiredCertificatesImplyTLS(t *testing.T) {
	ca := testcert.New(t)
	for auth, isRefused := range map[tls.ClientAuthType]bool{
		tls.RequireAndVerifyClientCert: true, tls.VerifyClientCertIfGiven: false,
	} {
		d := startOnSockets(t.Context(), t, Config{
			Name: "a", Cluster: t.Name(), Bind: loopback, Listen: []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:0")},
			TLS: &tls.Config{Certificates: []tls.Certificate{ca.Sign(nil).TLS}, ClientCAs: ca.Pool, ClientAuth: auth},
		})
		c, err := client.Dial(t.Context(), "evensong://"+d.ListenAddrs()[0].String())
		if err == nil {
			c.Close()
		}
		if (err != nil) != isRefused || (isRefused && !strings.Contains(err.Error(), "VerifyClientCertIfGiven")) {
			t.Errorf("%v: a client without TLS gets %v", auth, err)
		}
	}
}
