// SPDX-License-Identifier: Apache-2.0

package config

import (
	"slices"
	"strings"
	"testing"
)

func TestEtcdSpellings(t *testing.T) {
	advice := EtcdFlagAdvice("client-cert-auth")
	for text, want := range map[string]bool{
		`ETCD_CLIENT_CERT_AUTH=true`:                     true,
		`ETCD_CLIENT_CERT_AUTH = true`:                   true,
		`  ETCD_CLIENT_CERT_AUTH: "true"`:                true,
		`{"ETCD_NAME":"a","ETCD_CLIENT_CERT_AUTH":true}`: true,
		`  - ETCD_CLIENT_CERT_AUTH`:                      true,
		`  - name: ETCD_CLIENT_CERT_AUTH`:                true,
		`ENV ETCD_CLIENT_CERT_AUTH true`:                 true,
		`etcd -client-cert-auth`:                         true,
		`command: [etcd,--client-cert-auth]`:             true,
		`args: [--client-cert-auth]`:                     true,
		`etcd --name a#1 --client-cert-auth`:             true,
		`'client-cert-auth': true`:                       true,
		`{"name":"a","client-cert-auth":true}`:           true,
		"args: --name a\n  client-cert-auth: true":       true,
		`# ETCD_CLIENT_CERT_AUTH: true`:                  false,
		`etcd # --client-cert-auth`:                      false,
		`echo $ETCD_CLIENT_CERT_AUTH`:                    false,
		`echo ${ETCD_CLIENT_CERT_AUTH}`:                  false,
		`TLSKey = keys/ETCD_CLIENT_CERT_AUTH`:            false,
		`etcd --peer-client-cert-auth`:                   false,
	} {
		list := etcdSettings([]byte(text))
		got := slices.ContainsFunc(list, func(s etcdSetting) bool { return s.advice == advice })
		if got != want {
			t.Errorf("%s: %v", text, list)
		}
	}
}

// Many programs have a key such as "debug", so it does not show that a file is etcd's.
func TestFilesOfOtherPrograms(t *testing.T) {
	const logging = "logging {\n  debug: off\n}\n"
	for text, want := range map[string]string{
		"totem {\n  version: 2\n}\n" + logging:        "Corosync",
		"nodelist {\n  node {\n    name: a\n  }\n}\n": "Corosync",
		"name: shop\nmetrics: true\ndebug: false\n":   "",
		"name: a\ndata-dir: /srv/a\ndebug: false\n":   "etcd",
	} {
		_, err := Parse("f", []byte(text))
		for _, program := range []string{"Corosync", "etcd"} {
			if err == nil || strings.Contains(err.Error(), "settings of "+program) != (program == want) {
				t.Errorf("%q: want settings of %q, got %v", text, want, err)
			}
		}
	}
}
