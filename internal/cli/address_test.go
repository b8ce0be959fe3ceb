// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"reflect"
	"testing"
)

// TestAddresses: a host needs no port, and a port no host. Commas separate several addresses. Here, only port 4803 has
// a Unix socket.
func TestAddresses(t *testing.T) {
	for text, want := range map[string][]string{
		"":                            {"4803"},
		"4804":                        {"localhost:4804"},
		"04804, 04803":                {"localhost:4804", "04803"},
		"evensong://4804":             {"evensong://localhost:4804"},
		"evensongs://4804":            {"evensongs://4804"},
		"0":                           {"0"},
		"db1":                         {"db1:4803"},
		"localhost":                   {"localhost:4803"},
		"10.0.0.1":                    {"10.0.0.1:4803"},
		"::1":                         {"[::1]:4803"},
		"[::1]":                       {"[::1]:4803"},
		"[::1]:5":                     {"[::1]:5"},
		"db1:5":                       {"db1:5"},
		"5@db1":                       {"5@db1"},
		"unix:/tmp/4803":              {"unix:/tmp/4803"},
		"/tmp/4803":                   {"/tmp/4803"},
		"evensong://db1":              {"evensong://db1:4803"},
		"evensong://db1/":             {"evensong://db1:4803"},
		"evensongs://db1":             {"evensongs://db1:4803"},
		"evensong://4803":             {"evensong://4803"},
		"evensong://unix:/tmp/4803":   {"evensong://unix:/tmp/4803"},
		"a, b:5,evensong://[fd00::1]": {"a:4803", "b:5", "evensong://[fd00::1]:4803"},
		"ftp://x":                     {"ftp://x"},
	} {
		if got := addresses(text, func(port string) bool { return port == "4803" }); !reflect.DeepEqual(got, want) {
			t.Errorf("%q: %q, want %q", text, got, want)
		}
	}
}

// FuzzAddresses: there is always an address, and none that was complete is changed.
func FuzzAddresses(f *testing.F) {
	for _, text := range []string{"", "a,b:1", "[::1]", "evensong://", "evensong://[", ",,", "::1%eth0", "4803@x"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		hasSocket := func(port string) bool { return port == "4803" }
		list := addresses(text, hasSocket)
		if len(list) == 0 {
			t.Fatalf("no address in %q", text)
		}
		for _, a := range list {
			if again := complete(a, hasSocket); again != a {
				t.Errorf("%q: %q becomes %q", text, a, again)
			}
		}
	})
}
