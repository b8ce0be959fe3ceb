// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"io/fs"
	"strings"
)

const (
	segmentKeyword = "Spread_Segment"
	matrixKeyword  = "RouteMatrix"
)

// foreignKeys are words that people write for a directive although they are far from it in spelling.
var foreignKeys = map[string]string{
	"segment":     segmentKeyword,
	"port":        "the port follows the address of a segment: Spread_Segment 10.0.0.255:4803 { ... }",
	"logfile":     "EventLogFile",
	"loglevel":    "EventPriority",
	"user":        "DaemonUser",
	"group":       "DaemonGroup",
	"include":     "Evensong does not support include files; put everything into one file",
	"maxsession":  "MaxSessionMessages",
	"tlscert":     "TLSCertificate",
	"certificate": "TLSCertificate",
}

// setting reads Key = value. The caller has read the key.
func (r *reader) setting(key token) {
	v, ok := value{}, true
	equal := r.peek(0)
	hasEqual := r.skip("=")
	if hasEqual {
		v, ok = r.value()
	}
	s, _ := settingOf(key.value)
	if s.Directive != key.value {
		r.unknownKey(key)
		if !hasEqual || r.peek(1).value != "=" { // otherwise another directive follows on the line
			r.skipLine()
		}
		return
	}
	f := s.field(&r.cfg)
	v = r.restOfValue(&f, v)
	if !ok || !r.hasForm(&f, key, equal, v) {
		return
	}
	g := given{key: key.value, inFile: true, words: v.words()}
	g.report = func(word int, s Severity, hint, text string) {
		at := v.place
		if word >= 0 {
			at = v.items[word].place
		}
		r.report(s, at, hint, "%s", text)
	}
	before, replaced := r.errors, restrictionsOf(&r.cfg)
	if f.set(&g); r.errors > before {
		return
	}
	if old, again := r.seen[key.value]; again {
		severity := Warning
		if restrictionsOf(&r.cfg).loosens(replaced) {
			severity = Error
		}
		r.report(severity, key.place, "remove one of the two lines",
			"%s is set twice; this line replaces the value on line %d", key.value, old.line)
	}
	r.seen[key.value], r.seen[g.key] = key.place, key.place
	if !s.HasEffect() && f.show == nil {
		r.ignore(key)
	}
}

// restrictions are the settings that keep clients out, and that Spread lacks. A second line must not undo the first.
type restrictions struct {
	rulesFile                  string
	needsTLS, needsCertificate bool
	socketMode                 fs.FileMode
}

func restrictionsOf(c *Config) restrictions {
	return restrictions{c.Auth.RulesFile, c.TLS.Required, c.TLS.ClientAuth != clientAuthOptional, c.Local.UnixMode}
}

// loosens reports whether r may admit a client that old keeps out.
func (r restrictions) loosens(old restrictions) bool {
	dropsTLS := (old.needsTLS && !r.needsTLS) || (old.needsCertificate && !r.needsCertificate)
	return r.rulesFile != old.rulesFile || dropsTLS || r.socketMode&^old.socketMode&0o222 != 0
}

// restOfValue reads the further words of a value on its line: a unit after its number, or a list without braces.
func (r *reader) restOfValue(f *field, v value) value {
	if !v.isText() || v.kind == tokenString {
		return v
	}
	items := []token{v.token}
	for {
		t := r.peek(len(items) - 1)
		isWord := t.line == v.line && t.isText() && r.isExtra(t)
		if !isWord || r.peek(len(items)).value == "=" {
			break
		}
		items = append(items, t)
	}
	whole := value{token{v.place, tokenMark, "{"}, items}
	text := strings.Join(whole.words(), " ")
	switch {
	case strings.HasPrefix(f.example, "{") && !strings.Contains(text, ","):
	case len(items) > 1 && f.phrase != nil && f.phrase(text):
		whole = value{token: token{v.place, tokenWord, text}}
	default:
		return v
	}
	for range items[1:] {
		r.next()
	}
	return whole
}

// hasForm reports whether a directive has a value of the form that f wants: none, a word or string, or a list in
// braces.
func (r *reader) hasForm(f *field, key, equal token, v value) bool {
	next := r.peek(0)
	more := next.line == r.line && r.isExtra(next)
	hasEqual := equal.value == "="
	write := fmt.Sprintf("write %s = %s", key.value, f.example)
	switch braces := strings.HasPrefix(f.example, "{"); {
	case f.example == "" && hasEqual:
		r.errorf(equal.place, "write "+key.value+" without a value", "%s takes no value", key.value)
	case f.alone && !hasEqual && (!more || f.example == ""):
		return true
	case more && !hasEqual:
		example := strings.Replace(next.value, "{", "{ ... }", 1)
		r.errorf(next.place, fmt.Sprintf("write %s = %s", key.value, example), "= is missing between %s and its value",
			key.value)
		r.skipLine()
	case v.kind == tokenEnd:
		r.errorf(key.place, write, "%s has no value", key.value)
		r.skipLine()
	case v.isText() && r.extraWords(f, key.value, v.token):
	case braces && v.value != "{":
		r.errorf(v.place, write, "the value of %s needs braces", key.value)
	case !braces && !v.isText():
		r.errorf(v.place, write, "%s takes one value", key.value)
	default:
		return true
	}
	return false
}

// isExtra reports whether a token that follows a directive on its line can only belong to it.
func (r *reader) isExtra(t token) bool {
	return t.kind != tokenEnd && t.value != "}" && t.value != "=" && !isKeyword(t.value)
}

// extraWords reports words after a value. They are usually the rest of a list without quotes.
func (r *reader) extraWords(f *field, key string, first token) bool {
	words := []string{first.text()}
	t := r.peek(0)
	for ; t.line == first.line && t.value != "{" && r.isExtra(t); t = r.peek(len(words) - 1) {
		words = append(words, t.text())
	}
	if len(words) == 1 || t.value == "=" && t.line == first.line {
		return false // the last word is another directive, misspelled
	}
	all := strings.ReplaceAll(strings.Join(words, " "), ",", "")
	hint := fmt.Sprintf("%s takes one value: write %s = %s", key, key, words[0])
	switch f.example[0] {
	case '"':
		hint = fmt.Sprintf("quote a value of several words: write %s = \"%s\"", key, all)
	case '<':
		if f.example == millisecondsExample {
			hint = "write a time such as 500ms, 1.5s or 5 min"
		}
	case '{':
		hint = fmt.Sprintf("write %s = { %s }", key, all)
	}
	r.errorf(r.peek(0).place, hint, "unexpected %s after the value of %s", shown(words[1]), key)
	r.skipLine()
	return true
}

func (r *reader) unknownKey(t token) {
	hint := didYouMean(t.value, keywords, "evensong help configuration lists all directives")
	bare := strings.NewReplacer("-", "", "_", "").Replace
	for _, s := range settings {
		if s.Directive == "" && strings.EqualFold(bare(s.Flag), bare(t.value)) {
			hint = "a file cannot set this; use --" + s.Flag + " or " + s.Variable()
		}
	}
	if h, ok := foreignKeys[strings.ToLower(t.value)]; ok {
		hint = h
		if isKeyword(h) {
			hint = "did you mean " + h + "?"
		}
	}
	advice := etcdVariableAdvice(t.value)
	if advice != "" {
		hint = "this is a variable of etcd: " + advice
	}
	r.errorf(t.place, hint, "unknown directive %s", shown(t.value))
}
