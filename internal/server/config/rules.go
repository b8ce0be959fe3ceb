// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"evensong/internal/proto/access"
)

const (
	rulesKeyword = "AccessRules"
	// maxPattern bounds a pattern in bytes: longer than any name.
	maxPattern = 256
	// maxRuleEntries bounds the entries of one condition.
	maxRuleEntries = 256
)

// ruleConditions are the words before the = in a rule.
var ruleConditions = []string{"user", "from", "method", "name", "cert", "uid", "group", "space"}

// nameConditions are those whose entries are patterns.
var nameConditions = []string{"user", "name", "cert", "group", "space"}

// accessRules reads AccessRules { rules }, one rule per line. Several blocks are one list.
func (r *reader) accessRules(keyword token) {
	r.skip("=")
	if !r.skip("{") {
		r.errorf(keyword.place, "write AccessRules { allow join group=chat* }, one rule per line", "AccessRules needs braces")
		r.skipLine()
		return
	}
	r.seen[rulesKeyword] = keyword.place
	if lines, ok := r.block(false); ok {
		r.cfg.Auth.Rules = append(r.cfg.Auth.Rules, r.rules(lines)...)
		r.countRules(r.cfg.Auth.Rules, keyword.place)
	}
}

// ParseRules reads access rules, one on each line. name is the file or another source. deny refuses requests that no
// rule matches. The error is Problems.
func ParseRules(name string, data []byte, deny bool) (*access.Rules, error) {
	list, problems := parseRules(name, data)
	if len(data) > 0 && len(list) == 0 && !deny && problems.Errors() == 0 {
		problems = append(problems, noRules(name, "the text", name))
	}
	if problems.Errors() > 0 {
		return nil, problems
	}
	return &access.Rules{List: list, Deny: deny}, nil
}

// parseRules reads a file that holds nothing but rules.
func parseRules(file string, data []byte) ([]access.Rule, Problems) {
	data, problems := textOf(file, data, "a file of access rules")
	if problems != nil {
		return nil, problems
	}
	r := &reader{file: file}
	rules := r.rules(r.lex(data))
	r.countRules(rules, place{1, 1})
	r.limit("check that this is a file of access rules; then correct these errors first")
	return rules, r.problems.sorted()
}

func (r *reader) countRules(rules []access.Rule, pos place) {
	if len(rules) > access.MaxRules {
		r.errorf(pos, "combine rules: a condition can have several values, as in group=a,b*", "%d rules; at most %d are allowed", len(rules), access.MaxRules)
	}
}

// rules reads tokens, one rule per line. A line with a mistake is left out.
func (r *reader) rules(tokens []token) []access.Rule {
	var out []access.Rule
	for len(tokens) > 0 && !r.tooMany() {
		n := 1
		for n < len(tokens) && tokens[n].line == tokens[0].line {
			n++
		}
		if rule, ok := r.rule(tokens[:n:n]); ok {
			if len(out) < access.MaxRules { // countRules refuses more, and the check takes quadratic time
				r.unreachable(out, &rule, tokens[0].place)
			}
			out = append(out, rule)
		}
		tokens = tokens[n:]
	}
	return out
}

// rule reads one line: allow or deny, points, conditions.
func (r *reader) rule(line []token) (rule access.Rule, ok bool) {
	before := r.problems.Errors()
	switch first := line[0]; first.value {
	case "allow":
		rule.Allow = true
	case "deny":
	case "{", "}":
		r.errorf(first.place, "write one rule per line, without braces", "unexpected %s", shown(first.value))
		return rule, false
	default:
		r.errorf(first.place, didYouMean(first.text(), []string{"allow", "deny"}, "write allow or deny, then "+strings.Join(access.PointNames(), ", ")+" or all, then conditions such as group=chat*"),
			"a rule begins with allow or deny, not with %s", shown(first.text()))
		return rule, false
	}
	given := map[string]bool{}
	for i := 1; i < len(line); i++ {
		t := line[i]
		switch {
		case i+1 < len(line) && line[i+1].value == "=" && t.kind == tokenWord:
			if i+2 == len(line) || !line[i+2].isText() {
				r.errorf(t.place, fmt.Sprintf("write %s=..., on one line, and quote values with # or =", t.value), "condition %s has no value", shown(t.value))
				return rule, false
			}
			if given[t.value] {
				r.errorf(t.place, fmt.Sprintf("write several values as %s=a,b", t.value), "the rule has condition %s twice", t.value)
			}
			given[t.value] = true
			r.condition(&rule, t, line[i+2])
			i += 2
		case t.kind != tokenWord:
			r.errorf(t.place, "write conditions as key=value, and several values as a,b. Quote values with # or =", "unexpected %s", shown(t.text()))
			return rule, false
		case len(given) > 0:
			r.errorf(t.place, "write operations before conditions, and several values as a,b without spaces", "unexpected %s", shown(t.value))
			return rule, false
		default:
			r.points(&rule, t)
		}
	}
	if rule.Points == 0 && before == r.problems.Errors() {
		r.errorf(line[0].place, "write one or several of "+strings.Join(access.PointNames(), ", ")+", or all", "the rule has no operation to allow or deny")
	}
	if len(rule.Group)+len(rule.Space) > 0 && rule.Points != 0 {
		r.namesOfPoints(&rule, line[0].place)
	}
	rule.Where = fmt.Sprintf("%s:%d", r.file, line[0].line)
	rule.Text = ruleText(line)
	return rule, before == r.problems.Errors()
}

// points reads words such as join,leave.
func (r *reader) points(rule *access.Rule, t token) {
	for word := range strings.SplitSeq(t.value, ",") {
		p, ok := access.ParsePoint(word)
		switch {
		case word == "":
		case word == "all" || word == "*":
			rule.Points |= access.AllPoints
			if !rule.Allow {
				rule.Points |= access.SpacePoints // rules about spaces need names of users
			}
		case ok:
			rule.Points |= access.PointsOf(p)
		default:
			r.errorf(t.place, didYouMean(word, append(access.PointNames(), "all"), "write "+strings.Join(access.PointNames(), ", ")+" or all, then conditions as key=value"),
				"a rule cannot allow or deny %s", shown(word))
		}
	}
}

// condition reads key=value, where value is a list with commas.
func (r *reader) condition(rule *access.Rule, key, value token) {
	entries := strings.Split(value.text(), ",")
	if len(entries) > maxRuleEntries {
		r.errorf(value.place, "use patterns, or several rules", "%d entries in one condition; at most %d are allowed", len(entries), maxRuleEntries)
		return
	}
	if !slices.Contains(ruleConditions, key.value) {
		r.errorf(key.place, didYouMean(key.value, ruleConditions, "the conditions are "+strings.Join(ruleConditions, ", ")), "unknown condition %s", shown(key.value))
		return
	}
	for _, e := range entries {
		if e == "" {
			r.errorf(value.place, "remove the comma, or the condition", "condition %s has an empty entry", key.value)
			return
		}
		if !r.entry(rule, key.value, e, value.place) {
			return
		}
		if slices.Contains(nameConditions, key.value) {
			r.checkName(rule, key.value, e, value)
		}
	}
}

// entry reads one entry of a condition, and reports whether it is correct.
func (r *reader) entry(rule *access.Rule, key, e string, pos place) bool {
	bad := func(hint, format string, args ...any) bool {
		r.errorf(pos, hint, format, args...)
		return false
	}
	if len(e) > maxPattern {
		return bad("use a shorter value", "an entry of condition %s is too long (%d > %d bytes)", key, len(e), maxPattern)
	}
	switch key {
	case "user":
		if strings.Contains(e, "#") {
			return bad("write only the first part of the private name, such as bob for #bob#alpha", "user %s contains a #", shown(e))
		}
		rule.User = append(rule.User, access.Pattern(e))
	case "name":
		rule.Name = append(rule.Name, access.Pattern(e))
	case "cert":
		rule.Cert = append(rule.Cert, access.Pattern(e))
	case "group":
		rule.Group = append(rule.Group, access.Pattern(e))
	case "space":
		rule.Space = append(rule.Space, access.Pattern(e))
	case "method":
		if !slices.Contains(authMethods, e) {
			return bad(didYouMean(e, authMethods, "the methods are "+strings.Join(authMethods, ", ")), "unknown authentication method %s", shown(e))
		}
		rule.Method = append(rule.Method, e)
	case "from":
		switch e {
		case "unix":
			rule.From = append(rule.From, access.From{Unix: true})
			return true
		case "local":
			rule.From = append(rule.From, access.From{Net: netip.MustParsePrefix("127.0.0.0/8")}, access.From{Net: netip.MustParsePrefix("::1/128")})
			return true
		}
		p, masked, err := parseNetwork(e)
		if err != nil {
			hint := "write an address, a network such as 10.0.0.0/8 or fd00::/8, local, or unix"
			if !strings.ContainsAny(e, ".:/") {
				hint = didYouMean(e, []string{"unix", "local"}, hint)
			}
			return bad(hint, "%v", err)
		}
		if masked {
			r.report(Warning, pos, "write "+p.String(), "Evensong reads %s as the network %s", shown(e), p)
		}
		rule.From = append(rule.From, access.From{Net: p})
	case "uid":
		low, high, isRange := strings.Cut(e, "-")
		if !isRange {
			high = low
		}
		a, aerr := strconv.ParseUint(low, 10, 32)
		b, berr := strconv.ParseUint(high, 10, 32)
		if aerr != nil || berr != nil || a > b {
			return bad("write a number such as 1000, or a range such as 1000-1999", "%s is not a user ID", shown(e))
		}
		rule.UID = append(rule.UID, access.UIDs{Low: uint32(a), High: uint32(b)})
	}
	return true
}

// ruleText returns the rule for people.
func ruleText(line []token) string {
	var b strings.Builder
	for i, t := range line {
		if i > 0 && t.value != "=" && line[i-1].value != "=" {
			b.WriteByte(' ')
		}
		b.WriteString(t.value)
	}
	return printable(b.String()) // whole: a reload tells by it whether rules have changed
}
