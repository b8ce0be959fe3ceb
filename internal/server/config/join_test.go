// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestJoin(t *testing.T) {
	for args, want := range map[string]string{
		"--join all.kv":                           "true [all.kv]",
		"--join a.kv:1,b.kv --peer c.kv":          "true [c.kv a.kv b.kv]",
		"--join TRUE --peer c.kv":                 "true [c.kv]",
		"--join off --peer c.kv":                  "false [c.kv]",
		"--join all.kv --first-voters a,b,c":      "true [all.kv]",
		"--join true --first-voters alpha":        "true []",
		"--join 1":                                "write true",
		"--join http://all.kv:2380":               "is a URL",
		"--peer all.kv --first-voters a,b,c":      "FirstVoters needs Join",
		"--join all.kv --first-voters alpha":      "would begin a second cluster",
		"--join true --first-voters a,b,c":        "needs a join address",
		"--join a --first-voters a,b,c,d,e,f,g,h": "use 1 to 7",
	} {
		c, err := Assemble(nil, flags(t, strings.Fields(args)...), env(nil), hostAlpha)
		got := fmt.Sprint(err)
		if err == nil {
			hosts := []string{}
			for _, d := range c.Daemons[1:] {
				hosts = append(hosts, d.Host)
			}
			got = fmt.Sprint(c.Data.Join, hosts)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", args, got, want)
		}
	}
}

func TestLongNamesOfFirstVoters(t *testing.T) {
	const long = "production-evensong-1"
	c := mustAssemble(t, nil, "--join", "all.kv", "--first-voters", "a,b,"+long)
	if got := c.LongNames()[ShortName(long)]; got != long {
		t.Errorf("got %q, want %q", got, long)
	}
}
