// SPDX-License-Identifier: Apache-2.0

package config

import (
	"crypto/tls"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"evensong/internal/proto/access"
	"evensong/internal/proto/advice"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
)

// This file finds rules that do not do what their author meant. That is an error if it lets a client in, and a warning
// if it only keeps one out.

// severityOf returns the severity of a rule that fails to match.
func severityOf(rule *access.Rule) Severity {
	if rule.Allow {
		return Warning
	}
	return Error
}

// strayIn describes a character that is probably no part of the name in an entry. Empty: there is none.
func strayIn(entry string, isQuoted bool) string {
	isInvisible := func(c rune) bool {
		return c != ' ' && (!unicode.IsPrint(c) || unicode.In(c, unicode.Other_Default_Ignorable_Code_Point, unicode.Variation_Selector))
	}
	isWrapping := func(c rune) bool {
		return strings.ContainsRune(" `´<>;", c) || unicode.In(c, unicode.Quotation_Mark, unicode.Ps, unicode.Pe)
	}
	first, _ := utf8.DecodeRuneInString(entry)
	last, _ := utf8.DecodeLastRuneInString(entry)
	switch i := strings.IndexFunc(entry, isInvisible); {
	case !utf8.ValidString(entry):
		return "has bytes that are not UTF-8"
	case i >= 0:
		c, _ := utf8.DecodeRuneInString(entry[i:])
		return fmt.Sprintf("has the invisible character %U", c)
	case isWrapping(first):
		return fmt.Sprintf("begins with %q", first)
	case isWrapping(last) && (last != ')' || !strings.Contains(entry, "(")): // as in "Ann (sales)"
		return fmt.Sprintf("ends with %q", last)
	case !isQuoted && (strings.Contains(entry, ";") || gluedMarker.MatchString(entry)):
		return "has the start of a comment in another syntax"
	}
	return ""
}

// checkName reports an entry of a condition with names that has a stray character.
func (r *reader) checkName(rule *access.Rule, key, entry string, value token) {
	stray := strayIn(entry, value.kind == tokenString)
	isReported := rule.Allow && r.hasProblemOn(value.line) // by doubt, for example
	if stray != "" && !isReported {
		r.report(severityOf(rule), value.place,
			"separate names only by commas, as in "+key+"=a,b; if the name has that character, write ? in its place",
			"%s %s %s, so it does not match the plain name", key, shown(entry), stray)
	}
}

func (r *reader) hasProblemOn(line int) bool {
	return slices.ContainsFunc(r.problems, func(p Problem) bool { return p.Line == line })
}

// namesOfPoints checks that the groups and spaces of a rule can occur at its points.
func (r *reader) namesOfPoints(rule *access.Rule, pos place) {
	report := func(hint, text string) { r.report(severityOf(rule), pos, hint, "%s", text) }
	isPartial := !rule.Allow && !namesAll(rule) && rule.Points&^access.PointsOf(access.Open)&^pointsOf(rule) != 0
	switch spaces := rule.Points & access.SpacePoints; {
	case rule.Points == access.PointsOf(access.Open):
		r.errorf(pos, "remove the condition, or write join or read", "the operation open has no group or space")
		return
	case len(rule.Space) > 0 && spaces == 0:
		report("write read,change for replicated data", "the condition space needs the operation read or change")
		return
	case len(rule.Group) > 0 && spaces == rule.Points:
		report("write space=...", "read and change are for spaces, not groups, so this rule never matches")
		return
	case isPartial:
		report("write group= for groups and space= for read and change, or remove that operation",
			fmt.Sprintf("this rule never denies %v, because it has no names for that", rule.Points&^pointsOf(rule)))
		return
	case len(rule.Group) == 0:
		return
	}
	private, other := false, false // may fit a private name, another name
	for _, p := range rule.Group {
		private = private || strings.ContainsAny(string(p[:1]), "#*?")
		other = other || p[0] != '#'
	}
	switch send := access.PointsOf(access.Send); {
	case rule.Points == send && !private:
		report(`write group="#bob#*", or multicast for messages to groups`, "send is for private names, which begin with #, so this rule never matches")
	case rule.Points&send == 0 && !other:
		report("write send for messages to private names", "only send is for private names, so this rule never matches")
	}
}

func namesAll(rule *access.Rule) bool { return rule.Points&access.AllPoints == access.AllPoints }

// pointsOf returns the points at which a rule can decide.
func pointsOf(rule *access.Rule) access.Points {
	if len(rule.Group)+len(rule.Space) == 0 {
		return rule.Points
	}
	var named access.Points
	if len(rule.Group) > 0 {
		named |= access.AllPoints &^ access.PointsOf(access.Open)
	}
	if len(rule.Space) > 0 {
		named |= access.SpacePoints
	}
	return rule.Points & named
}

// unreachable reports a rule that cannot decide, because earlier ones always do.
func (r *reader) unreachable(before []access.Rule, rule *access.Rule, pos place) {
	const hint = "move this rule before the other one, or remove it"
	left := pointsOf(rule)
	var opener *access.Rule // the first rule that allows something that this one denies
	for i := range before {
		b := &before[i]
		taken := pointsOf(b) & left
		if taken == 0 || !covers(b, rule) {
			continue
		}
		left &^= taken
		if b.Allow && !rule.Allow {
			// A last "deny" may close the remaining operations of the same clients. A narrower one is an exception.
			isException := !covers(rule, b) && (!namesAll(rule) || namesAll(b))
			if isException {
				r.errorf(pos, hint, "this rule never denies %v, because the rule at %s allows that first", taken, b.Where)
				return
			}
			opener = b
		}
		switch {
		case left != 0:
		case opener != nil:
			r.errorf(pos, hint, "this rule never matches, because the rule at %s allows the same first", opener.Where)
			return
		default:
			r.report(Warning, pos, hint, "this rule never matches, because the rule at %s decides first", b.Where)
			return
		}
	}
}

// covers reports whether the conditions of wide hold wherever those of narrow do. It may miss such a case.
func covers(wide, narrow *access.Rule) bool {
	network := func(w, n access.From) bool {
		return w == n || (w.Net.Contains(n.Net.Addr()) && w.Net.Bits() <= n.Net.Bits())
	}
	names := func(w, n []access.Pattern) bool { // each request has such a name, so * is no condition
		return slices.Contains(w, "*") || coversList(w, n, coversPattern)
	}
	shared := pointsOf(wide) & pointsOf(narrow)
	hasTargets := (shared&^access.SpacePoints == 0 || names(wide.Group, narrow.Group)) &&
		(shared&access.SpacePoints == 0 || names(wide.Space, narrow.Space))
	hasClients := names(wide.User, narrow.User) && coversList(wide.From, narrow.From, network)
	hasCredentials := coversList(wide.Name, narrow.Name, coversPattern) && coversList(wide.Cert, narrow.Cert, coversPattern) &&
		coversList(wide.Method, narrow.Method, func(w, n string) bool { return w == n }) &&
		coversList(wide.UID, narrow.UID, func(w, n access.UIDs) bool { return w.Low <= n.Low && n.High <= w.High })
	return hasTargets && hasClients && hasCredentials
}

// coversList is covers for one condition.
func coversList[T any](wide, narrow []T, covers func(w, n T) bool) bool {
	isOutside := func(n T) bool { return !slices.ContainsFunc(wide, func(w T) bool { return covers(w, n) }) }
	return len(wide) == 0 || (len(narrow) > 0 && !slices.ContainsFunc(narrow, isOutside))
}

func coversPattern(wide, narrow access.Pattern) bool {
	mayMissStar := strings.Contains(string(wide), "?") && strings.Contains(string(narrow), "*")
	return wide == narrow || (!mayMissStar && access.Match(wide, narrow))
}

// noRules returns the error about a setting whose source has no rule. A failed template leaves such a source.
func noRules(where, source, setting string) Problem {
	return Problem{File: where, Severity: Error, Text: source + " has no access rules, so it keeps no client out",
		Hint: "write rules, or remove " + setting}
}

// ruleProblems checks the rules against the other settings.
func (c *Config) ruleProblems(rules *access.Rules) (out Problems) {
	hasEtcd := c.Etcd.Listen != "" // etcd's users have names, too
	isGuarded := hasEtcd && rules.NeedCredentials(update.StoreSpace, MethodPassword)
	for i := range rules.List {
		r := &rules.List[i]
		add := func(s Severity, text, hint string) {
			out = append(out, Problem{File: r.Where, Severity: s, Text: text, Hint: hint})
		}
		if len(r.UID) > 0 && !knowsUsers {
			add(severityOf(r), "this system does not report the user of a client process, so the condition uid never matches",
				"remove the rule, and restrict the socket by its mode")
		}
		if len(r.UID) > 0 && len(r.From) > 0 && !slices.Contains(r.From, access.From{Unix: true}) {
			add(severityOf(r), "only clients at a Unix socket have a uid, so this rule never matches",
				"write one rule for uid, and another one for from")
		}
		if len(r.Cert) > 0 && !c.mayVerifyClients() {
			add(severityOf(r), "no client can present a certificate, so the condition cert never matches",
				advice.VerifyClients.For(c.Reader)+", or remove the rule")
		}
		if len(r.Name) > 0 && !c.Auth.uses(MethodPassword) && !hasEtcd {
			add(severityOf(r), "no client can log in with a password, so the condition name never matches",
				advice.AllowPasswords.For(c.Reader)+", or remove the rule")
		}
		for _, m := range r.Method {
			if !c.Auth.uses(m) { // also for "deny": the clients that it means cannot connect
				add(Warning, fmt.Sprintf("no client can pass the method %s, so this condition never matches", m),
					fmt.Sprintf("add %s to AllowedAuthMethods", m))
			}
		}
		needsProof := isGuarded && slices.Equal(r.Space, []access.Pattern{update.StoreSpace})
		if trustsUser(r) && !needsProof {
			add(Error, "each client chooses its own user, so this rule opens replicated data to all clients that connect",
				"write name= for a password or cert= for a certificate, or add from= with the clients' networks")
		}
	}
	return out
}

// mayVerifyClients reports whether a client may have a verified certificate.
func (c *Config) mayVerifyClients() bool {
	t := c.Certificate.Config()
	verifiesInGo := t != nil && (t.ClientAuth >= tls.VerifyClientCertIfGiven || t.GetConfigForClient != nil)
	return c.TLS.ClientCAFile != "" || verifiesInGo
}

// trustsUser reports whether a rule allows data by the private name alone.
func trustsUser(r *access.Rule) bool {
	isChecked := len(r.From)+len(r.Name)+len(r.Cert)+len(r.UID) > 0 ||
		(len(r.Method) > 0 && !slices.Contains(r.Method, frame.AuthNull))
	namesUsers := len(r.User) > 0 && !slices.Contains(r.User, "*")
	return r.Allow && pointsOf(r)&access.SpacePoints != 0 && namesUsers && !isChecked
}
