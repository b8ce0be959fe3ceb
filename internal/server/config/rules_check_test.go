// SPDX-License-Identifier: Apache-2.0

package config

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"evensong/internal/testing/testcert"
)

// A mistake is an error in a rule that denies, and a warning in one that allows.
func TestRuleThatMissesItsName(t *testing.T) {
	for _, key := range nameConditions {
		for _, value := range []string{
			`"billing, payroll"`, `"billing ,payroll"`, "“payroll”", "[billing,payroll]", "(payroll)", "<payroll>",
			"`payroll`", `"'payroll'"`, "payroll;", "pay\u200broll", "\"payroll\u00a0\"", "pay\xffroll",
		} {
			for verb, want := range map[string]Severity{"deny": Error, "allow": Warning} {
				rule := fmt.Sprintf("%s join,read %s=%s", verb, key, value)
				if key == "group" || key == "space" {
					rule = fmt.Sprintf("%s %s %s=%s", verb, map[string]string{"group": "join", "space": "read"}[key], key, value)
				}
				_, problems := parseRules("r", []byte(rule))
				if len(problems) == 0 || (problems.Errors() > 0) != (want == Error) {
					t.Errorf("%q: want %v, got %v", rule, want, problems)
				}
			}
		}
	}
	for _, rule := range []string{
		`deny open cert="Ann Lee (sales),Jürgen,東京"`, `deny join group="a;b,?a?"`, "deny open cert=spiffe://shop/*",
	} {
		if _, problems := parseRules("r", []byte(rule)); len(problems) > 0 {
			t.Errorf("%q: %v", rule, problems)
		}
	}
}

// siteFiles makes the files that the tests below name, in a new working directory.
func siteFiles(t *testing.T) {
	here, _ := inDir(t)
	ca := testcert.New(t)
	ca.File(here)
	ca.Sign(nil).Files(t, here, "d")
	const hash = ":" + savedHash + "\n"
	for name, text := range map[string]string{
		"empty": "", "note": "# generated\n", "rules": "deny join\n", "addresses": "10.0.0.0/8\n",
		"users": "ann" + hash, "commented-user": "ann" + hash + ";bob" + hash, "spread-users": ";bob:abJnggxhB/yWI\n",
		"commented.crt": string(ca.PEM) + "/*\n" + string(testcert.New(t).PEM) + "*/\n",
		"revoked.crt":   string(ca.PEM) + "-----BEGIN X509 CRL-----\nAAAA\n-----END X509 CRL-----\n",
		"damaged.crt":   string(ca.PEM) + "-----BEGIN CERTIFICATE-----\nAAAA\n",
	} {
		write(t, name, text)
	}
}

// readSite reads a file with one daemon and these lines, as "evensong serve" does. " | " ends a line.
func readSite(t *testing.T, lines, args string) (Config, error) {
	write(t, "conf", "Spread_Segment unicast { a 10.0.0.1 }\n"+strings.ReplaceAll(lines, " | ", "\n"))
	return Read("conf", flags(t, strings.Fields(args)...), env(nil), hostAlpha)
}

const withTLS = "TLSCertificate = d.crt | TLSKey = d.key | "

// A line that is meant to keep a client out, and lets it in, is an error. Other doubtful lines are warnings.
func TestLinesThatKeepNoClientOut(t *testing.T) {
	siteFiles(t)
	rules := func(lines string) string { return "AccessRules { | " + lines + " | }" }
	const (
		passwords = `AllowedAuthMethods = "NULL PWORD" | AccessPasswordFile = `
		etcd      = "EtcdListen = 127.0.0.1:2379 | "
	)
	for _, row := range []struct{ lines, args, want string }{
		{"AccessRulesFile = empty", "", "error: the file has no access rules"},
		{rules("deny join"), "--access-rules=note", "error: the file has no access rules"},
		{rules("# deny join"), "", "error: the block has no access rules"},
		{rules(""), "--access-rules=rules", ""},
		{rules("") + " | " + rules("deny join"), "", ""},
		{rules(""), "--access-policy=DENY", "warning: AccessControlPolicy is DENY and there are no rules"},
		{"AccessRulesFile = empty | AccessControlPolicy = DENY", "", "warning: AccessControlPolicy is DENY"},

		{rules("deny change group=payroll"), "", "error: read and change are for spaces"},
		{rules("deny join space=payroll"), "", "error: the condition space needs"},
		{rules("deny join,read group=payroll"), "", "error: this rule never denies read"},
		{rules("deny all group=payroll"), "", ""},
		{rules("allow all | deny join group=secret"), "", "error: this rule never denies join"},
		{rules("allow read space=* | deny read,change space=payroll"), "", "error: this rule never denies read"},
		{rules("allow open from=10.0.0.0/8 | deny open from=10.9.0.0/16"), "", "error: this rule never denies open"},
		{rules("allow join group=a* | deny join group=a*"), "", "error: this rule never matches"},
		{rules("allow open from=10.9.0.0/16 | deny open from=10.0.0.0/8"), "", ""},
		{rules("allow join group=a? | deny join group=a*"), "", ""},
		{rules("allow open | allow join group=chat | deny all"), "", ""},
		{rules("deny join | deny join group=secret"), "", "warning: this rule never matches"},
		{rules("deny join | allow join group=chat"), "", "warning: this rule never matches"},

		{rules("deny read uid=5 from=10.0.0.0/8"), "", "error: only clients at a Unix socket have a uid"},
		{rules("deny open cert=bob"), "", "error: no client can present a certificate"},
		{rules("allow open cert=bob"), "", "warning: no client can present a certificate"},
		{rules("deny open name=bob"), "", "error: no client can log in with a password"},
		{rules("allow open name=bob"), "", "warning: no client can log in with a password"},
		{passwords + "users | " + rules("deny open name=bob"), "", ""},
		{etcd + rules("deny change name=bob"), "", ""}, // one of etcd's users
		{rules("deny open method=IP"), "", "warning: no client can pass the method IP"},

		{rules("allow read user=bob"), "", "error: each client chooses its own user"},
		{rules("allow read user=bob method=NULL"), "", "error: each client chooses its own user"},
		{rules("allow read user=bob from=unix | allow all user=ann"), "", ""},
		{etcd + rules("allow read,change space=etcd user=bob"), "", ""}, // the guard wants proof
		{etcd + rules("allow read space=etcd user=bob | allow read,change from=local"), "", "error: each client chooses"},

		{"AccessPasswordFile = users", "", "error: AccessPasswordFile is set, but"},
		{"AccessPasswordFile = users", "--allowed-auth=PWORD", ""},
		{"", "--access-ip=addresses", "error: AccessIPFile is set, but"},
		{passwords + "commented-user", "", `error: comments begin with #`},
		{passwords + "spread-users", "", "warning: comments begin with #"},
		{passwords + "empty", "", "warning: the file lists no user"},

		{"UnixSocketGroup = 7", "", "error: UnixSocketGroup keeps no user out"},
		{"UnixSocketGroup = 7", "--unix-mode=0660", ""},
		{"UnixSocketMode = 0600 | UnixSocketMode = 0660", "", "error: UnixSocketMode is set twice"},
		{"UnixSocketMode = 0660 | UnixSocketMode = 0600", "", "warning: UnixSocketMode is set twice"},
		{"AccessRulesFile = note | AccessRulesFile = rules", "", "error: AccessRulesFile is set twice"},
		{withTLS + "TLSRequired = true | TLSRequired = false", "", "error: TLSRequired is set twice"},
		{withTLS + "TLSRequired = false | TLSRequired = true", "", "warning: TLSRequired is set twice"},
		{withTLS + "TLSClientCA = ca.crt | TLSClientAuth = required | TLSClientAuth = optional", "", "error: TLSClientAuth is set twice"},
		{`AllowedAuthMethods = IP | AllowedAuthMethods = "NULL"`, "", "warning: AllowedAuthMethods is set twice"}, // Spread's

		{withTLS + "TLSClientCA = commented.crt", "", "error: comments begin with #"},
		{withTLS + "TLSClientCA = revoked.crt", "", "error: the daemon does not use revocation lists"},
		{withTLS + "TLSClientCA = damaged.crt", "", "warning: this block is damaged"},
		{withTLS + "TLSClientCA = ca.crt | EtcdListen = :2379", "", "to admit clients without TLS, set TLSRequired = false"},
	} {
		c, err := readSite(t, row.lines, row.args)
		got := errors.Join(err, Problems(c.Warnings)).Error()
		isUsable := row.want == "" || strings.HasPrefix(row.want, "warning")
		if !strings.Contains(got, row.want) || isUsable != (err == nil) || (row.want == "" && strings.Contains(got, "warning")) {
			t.Errorf("%s %s:\ngot  %s\nwant %s", row.lines, row.args, got, row.want)
		}
	}
}

func TestClientCAImpliesTLS(t *testing.T) {
	siteFiles(t)
	const ca = withTLS + "TLSClientCA = ca.crt"
	for _, row := range []struct {
		lines, args string
		want        bool
	}{
		{withTLS, "", false},
		{ca, "", true},
		{withTLS, "--tls-client-ca=ca.crt", true},
		{ca + " | EtcdListen = 127.0.0.1:2379", "", true},
		{ca + " | TLSRequired = false", "", false},
		{ca, "--tls-required=false", false},
		{ca + " | TLSClientAuth = optional", "", false},
		{ca, "--etcd-listen=https://:2379", false},
	} {
		c, err := readSite(t, row.lines, row.args)
		if err != nil || c.TLS.Required != row.want {
			t.Errorf("%s %s: TLSRequired is %t: %v", row.lines, row.args, c.TLS.Required, err)
		}
	}
}
