// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"net/netip"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"evensong/internal/proto/access"
	"evensong/internal/testing/testtext"
)

// TestRules: what rules mean, in a block and in a file of their own.
func TestRules(t *testing.T) {
	rules, problems := parseRules("r", []byte("allow open\n\ndeny  join, leave group=chat*,log user=alice  # why\n"+
		"allow * method=NULL,PWORD from=unix,10.1.0.0/16 uid=0,7-9 name=al*\nallow send group=\"#boss#*\" from=fd00::1\n"))
	if len(problems) > 0 {
		t.Fatal(problems)
	}
	want := []access.Rule{
		{Allow: true, Points: access.PointsOf(access.Open), Where: "r:1", Text: "allow open"},
		{Points: access.PointsOf(access.Join, access.Leave), Group: []access.Pattern{"chat*", "log"}, User: []access.Pattern{"alice"},
			Where: "r:3", Text: "deny join, leave group=chat*,log user=alice"},
		{Allow: true, Points: access.AllPoints, Method: []string{"NULL", "PWORD"}, From: []access.From{{Unix: true}, {Net: netip.MustParsePrefix("10.1.0.0/16")}},
			UID: []access.UIDs{{Low: 0, High: 0}, {Low: 7, High: 9}}, Name: []access.Pattern{"al*"}, Where: "r:4", Text: "allow * method=NULL,PWORD from=unix,10.1.0.0/16 uid=0,7-9 name=al*"},
		{Allow: true, Points: access.PointsOf(access.Send), Group: []access.Pattern{"#boss#*"}, From: []access.From{{Net: netip.MustParsePrefix("fd00::1/128")}},
			Where: "r:5", Text: "allow send group=\"#boss#*\" from=fd00::1"},
	}
	for i := range max(len(rules), len(want)) {
		if i >= len(rules) || i >= len(want) || !reflect.DeepEqual(rules[i], want[i]) {
			t.Fatalf("rule %d:\ngot  %+v\nwant %+v", i, rules[min(i, len(rules)-1)], want[min(i, len(want)-1)])
		}
	}
}

// TestRulesOfSpaces: "all" denies the data, too, but never allows it.
func TestRulesOfSpaces(t *testing.T) {
	rules, problems := parseRules("r", []byte("allow all user=a\ndeny all user=b\nallow all,read user=c\nallow read,change space=main,team-*\n"))
	if len(problems) > 0 {
		t.Fatal(problems)
	}
	for i, want := range []access.Points{access.AllPoints, access.AllPoints | access.SpacePoints, access.AllPoints | access.PointsOf(access.Read), access.SpacePoints} {
		if rules[i].Points != want {
			t.Errorf("%v: %b, want %b", &rules[i], rules[i].Points, want)
		}
	}
	if s := rules[3].Space; len(s) != 2 || s[1] != "team-*" {
		t.Errorf("spaces %v", s)
	}
}

// TestLongRule: two rules that differ only at their ends have different texts, because a reload compares texts.
func TestLongRule(t *testing.T) {
	long := "deny join group=" + strings.Repeat("some-group,", 100)
	rules, problems := parseRules("r", []byte(long+"a\n"+long+"b\n"))
	if len(problems) > 0 || rules[0].Text != long+"a" || rules[1].Text != long+"b" {
		t.Errorf("%v %v", rules, problems)
	}
}

// TestRuleMistakes: each is one problem at its place that says what to do.
func TestRuleMistakes(t *testing.T) {
	tooMany := ""
	for uid := range access.MaxRules + 1 {
		tooMany += fmt.Sprintf("deny join uid=%d\n", uid)
	}
	for _, row := range []struct{ text, want string }{
		{"alow join", `r:1:1: error: a rule begins with allow or deny, not with "alow"; did you mean allow?`},
		{"allow join\njoin group=x", "r:2:1: error: a rule begins with"},
		{"deny", "has no operation to allow or deny"},
		{"deny group=x", "r:1:1: error: the rule has no operation"},
		{"deny jion", `r:1:6: error: a rule cannot allow or deny "jion"; did you mean join?`},
		{"deny monitor", "write open, join"},
		{"deny join,laeve", "did you mean leave?"},
		{"deny join gruop=x", `r:1:11: error: unknown condition "gruop"; did you mean group?`},
		{"deny join group=", `r:1:11: error: condition "group" has no value`},
		{"deny join group=\nallow join", "has no value"},
		{"deny join group=#x", "quote values with #"},
		{"deny join group=a group=b", "twice; write several values as group=a,b"},
		{"deny join group=a,,b", "has an empty entry"},
		{"deny join group=a b", `r:1:19: error: unexpected "b"`},
		{"deny join group=a join", "write operations before conditions"},
		{"deny join = x", `unknown condition "join"`},
		{"deny !join", `r:1:6: error: unexpected "!"`},
		{"deny join user=#bob#alpha", "has no value"},
		{`deny join user="#bob#alpha"`, "such as bob for #bob#alpha"},
		{"deny join method=PAM", `unknown authentication method "PAM"`},
		{"deny join from=10.0.0.0/99", "0 to 32"},
		{"deny join from=Unix", "did you mean unix?"},
		{"deny join from=10.0.0.1/8", `r:1:16: warning: Evensong reads "10.0.0.1/8" as the network 10.0.0.0/8`},
		{"deny join uid=root", `"root" is not a user ID`},
		{"deny join uid=9-7", "is not a user ID"},
		{"deny join uid=4294967296", "is not a user ID"},
		{"deny open group=x", "open has no group"},
		{"deny send group=chat*x", "r:1:1: error: send is for private names"},
		{"allow send group=chat*x", "r:1:1: warning: send is for private names"},
		{`deny join group="#x#*"`, "r:1:1: error: only send is for private names"},
		{`allow join group="#x#*"`, "r:1:1: warning: only send is for private names"},
		{"allow join space=x", "r:1:1: warning: the condition space needs the operation read or change"},
		{"allow read,change group=x", "r:1:1: warning: read and change are for spaces, not groups"},
		{"deny open space=x", "open has no group"},
		{"deny all\nallow read space=x", "r:2:1: warning: this rule never matches"},
		{"deny all\nallow join user=x", "r:2:1: warning: this rule never matches, because the rule at r:1 decides first"},
		{"{\n", "without braces"},
		{"deny join group=" + strings.Repeat("x", maxPattern+1), "is too long"},
		{"deny join group=x" + strings.Repeat(",x", maxRuleEntries), "257 entries"},
		{tooMany, "1001 rules; at most 1000 are allowed"},
		{`deny join group="x`, "the string has no closing quote"},
		{"a\x00", "zero bytes"},
		{strings.Repeat("#", MaxFileSize+1), "larger than"},
	} {
		_, problems := parseRules("r", []byte(row.text))
		if len(problems) != 1 || !strings.Contains(problems.Error(), row.want) {
			t.Errorf("%.60q: got %v, want %s", row.text, problems, row.want)
		}
	}
	if _, problems := parseRules("r", []byte(strings.Repeat("x\n", 1000))); len(problems) != maxErrors+1 {
		t.Errorf("%d problems of a hopeless file", len(problems))
	}
}

// TestRulesBlock: mistakes of the block itself in a configuration file.
func TestRulesBlock(t *testing.T) {
	const seg = "Spread_Segment 10.0.0.255 { a 10.0.0.1 }\n"
	for _, row := range []struct{ text, want string }{
		{seg + "AccessRules = yes", "f:2:1: error: AccessRules needs braces"},
		{seg + "AccessRules", "f:2:1: error: AccessRules needs braces"},
		{seg + "AccessRules {\ndeny join\n", "f:2:13: error: this { has no matching }"},
		{"Spread_Segment 10.0.0.255 { a 10.0.0.1\nAccessRules { deny join }", "f:1:27: error: this { is not closed before the directive on line 2"},
		{seg + "AccessRules {\n  deny jion\n}", "f:3:8: error"},
		{seg + "AccessRule { deny join }", "did you mean AccessRules?"},
		{seg + "AccessRulesFile = x\nAccessRules { deny join }", "f:2:1: error: AccessRules and AccessRulesFile are both set"},
	} {
		_, err := Parse("f", []byte(row.text))
		if err == nil || !strings.Contains(err.Error(), row.want) {
			t.Errorf("%q: got %v, want %s", row.text, err, row.want)
		}
	}
	c, err := Parse("f", []byte(seg+"AccessRules = { deny join }\nAccessRules {\n}\nAccessRules { allow see }"))
	if err != nil || len(c.Auth.Rules) != 2 || c.Auth.Rules[1].String() != "f:5: allow see" {
		t.Errorf("%v %v", c.Auth.Rules, err)
	}
	c, err = Parse("f", []byte(seg+"AccessRules {\n deny join group=Spread_Segment\n deny join group=a,b\n}"))
	if err != nil || len(c.Auth.Rules) != 2 || len(c.Auth.Rules[1].Group) != 2 {
		t.Errorf("%v %v", c.Auth.Rules, err)
	}
}

// TestLoadRules: rules of the configuration, or of a file that a flag names in their place.
func TestLoadRules(t *testing.T) {
	here, _ := inDir(t)
	write(t, filepath.Join(here, "rules"), "deny join group=secret\n")
	write(t, filepath.Join(here, "bad"), "deny jion\n")
	const head = "Spread_Segment 10.0.0.255 { a 10.0.0.1 }\n"
	for _, row := range []struct{ text, flags, want, problem string }{
		{"", "", "", ""},
		{"AccessRules { deny leave }", "", "test.conf:2: deny leave", ""},
		{"AccessRulesFile = rules", "", "rules:1: deny join group=secret", ""},
		{"AccessRules { deny leave }", "--access-rules=rules", "rules:1: deny join group=secret", ""},
		{"AccessRulesFile = bad", "--access-rules=rules", "rules:1: deny join group=secret", ""},
		{"AccessRulesFile = bad", "", "", "bad:1:6: error: a rule cannot allow or deny"},
		{"AccessRulesFile = nowhere", "", "", "test.conf:2: error: access rules: open nowhere"},
		{"AccessControlPolicy = DENY", "", "", "test.conf:2: warning: AccessControlPolicy is DENY and there are no rules"},
		{"AccessRules { deny open method=PWORD }", "", "test.conf:2: deny open method=PWORD", "test.conf:2: warning: no client can pass the method PWORD"},
	} {
		file := mustParse(t, head+row.text)
		c := mustAssemble(t, &file, strings.Fields(row.flags)...)
		a, err := LoadAccess(&c)
		var got []string
		said := ""
		if err != nil {
			said = err.Error()
		} else {
			for _, w := range a.Warnings {
				said += w.String()
			}
			if a.Rules != nil {
				for i := range a.Rules.List {
					got = append(got, a.Rules.List[i].String())
				}
			}
		}
		if strings.Join(got, "; ") != row.want || row.problem == "" && said != "" || !strings.Contains(said, row.problem) {
			t.Errorf("%s %s: rules %q, problems %s", row.text, row.flags, got, said)
		}
	}
}

// FuzzRules: no text makes the reader of rules panic. Each problem is one line, and points into the text. Accepted
// rules have points, and no empty patterns.
func FuzzRules(f *testing.F) {
	f.Add([]byte("allow open\ndeny join,leave group=chat*,\"#a#b\" user=x from=unix,local,10.0.0.0/8,fd00::/8 method=NULL name=y uid=0,1-9\n"))
	f.Add([]byte("deny * group=\nallow =x\n!x {}\ndeny join group='x\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		if len(data) > 20_000 {
			return // keeps the fuzzer fast
		}
		rules, problems := parseRules("f", data)
		lines := strings.Count(plainText(data), "\n") + 1
		for _, p := range problems {
			if p.Line < 0 || p.Line > lines || p.Text == "" || strings.Contains(p.String(), "\n") {
				t.Errorf("problem %q", p)
			}
		}
		all := access.Rules{List: rules}
		for i := range rules {
			r := &rules[i]
			if r.Points == 0 || r.Where == "" || r.Text == "" {
				t.Errorf("rule %+v", r)
			}
			for _, list := range [][]access.Pattern{r.User, r.Name, r.Group, r.Space} {
				for _, p := range list {
					if p == "" {
						t.Errorf("empty pattern in %v", r)
					}
				}
			}
		}
		j := all.For(&access.Principal{User: "x", UID: 5, HasUID: true, Methods: []string{"NULL"}})
		for p := range access.Point(access.NumPoints) {
			j.May(p, []byte("chat"))
		}
	})
}

// TestAccessPage: every example on the page for operators is accepted without a warning.
func TestAccessPage(t *testing.T) {
	page := testtext.ReadFile(t, "../../../docs/security.md")
	here, _ := inDir(t)
	write(t, filepath.Join(here, "spread.access_ip"), "local\n")
	write(t, filepath.Join(here, "spread.access_pword"), "a:$2b$05$abcdefghijklmnopqrstuuDk3grtahsgrDuEx7//9UhN5fy6aYzUW\n")
	write(t, filepath.Join(here, "team.rules"), "allow join\n")
	var examples []string
	var cur []string
	for line := range strings.Lines(string(page) + "\nend\n") {
		if code, ok := strings.CutPrefix(line, "    "); ok {
			cur = append(cur, code)
		} else if strings.TrimSpace(line) == "" && len(cur) > 0 {
			cur = append(cur, line)
		} else if len(cur) > 0 {
			examples = append(examples, strings.Join(cur, ""))
			cur = nil
		}
	}
	kinds := map[string]int{}
	for _, e := range examples {
		var problems Problems
		switch first := strings.Fields(e)[0]; {
		case strings.HasPrefix(e, "# Who may connect"):
			kinds["networks"]++
			_, problems = parseNetworks("example", []byte(e))
		case strings.Contains(e, ":$2"):
			kinds["passwords"]++
			_, problems = parsePasswords("example", []byte(e))
		case first == "allow" || first == "deny":
			kinds["rules"]++
			_, problems = parseRules("example", []byte(e))
		case isKeyword(first):
			kinds["configuration"]++
			c, err := Parse("example", []byte("Spread_Segment unicast { a 10.0.0.1 }\n"+e))
			if err != nil {
				t.Errorf("%v\nin\n%s", err, e)
				continue
			}
			a, err := LoadAccess(&c)
			if err != nil {
				t.Errorf("%v\nin\n%s", err, e)
				continue
			}
			problems = append(problems, append(c.Warnings, a.Warnings...)...)
		default:
			t.Errorf("an example of no kind:\n%s", e)
		}
		if len(problems) > 0 {
			t.Errorf("%v\nin\n%s", problems, e)
		}
	}
	if kinds["networks"] != 1 || kinds["passwords"] != 1 || kinds["rules"] < 1 || kinds["configuration"] < 5 {
		t.Errorf("examples: %v", kinds)
	}
}
