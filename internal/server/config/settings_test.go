// SPDX-License-Identifier: Apache-2.0

package config

import (
	"regexp"
	"strings"
	"testing"
)

// TestSettings: the reference has each directive and flag once, and says which values the program accepts.
func TestSettings(t *testing.T) {
	seen := map[string]bool{segmentKeyword: true} // a segment is not a setting
	group, groups := "", map[string]bool{}
	for _, s := range settings {
		name := s.key()
		if seen[s.Directive] && s.Directive != "" || seen[s.Flag] && s.Flag != "" {
			t.Errorf("%s stands twice", name)
		}
		seen[s.Directive], seen[s.Flag] = true, true
		if s.Group != group && groups[s.Group] {
			t.Errorf("%s: the group %q is in two parts", name, s.Group)
		}
		group, groups[s.Group] = s.Group, true
		if s.Flag != "" && (s.Value == "" || !regexp.MustCompile("^EVENSONG_[A-Z_]+$").MatchString(s.Variable())) {
			t.Errorf("--%s: value %q, variable %s", s.Flag, s.Value, s.Variable())
		}
		if !strings.HasSuffix(s.Effect, ".") || strings.ContainsAny(s.Effect+s.Default, "`|<") || s.HasEffect() && s.Default == "" {
			t.Errorf("%s: default %q, effect %q", name, s.Default, s.Effect)
		}
		if s.field == nil || !s.HasEffect() {
			continue
		}
		// The hint after a value that cannot be valid has the range, or the words.
		f := s.field(&Config{})
		f.set(&given{key: name, words: []string{"-1"}, inFile: s.Directive != "", report: func(_ int, _ Severity, hint, _ string) {
			var want []string
			if f.example == "<number>" && s.Directive != "" {
				want = regexp.MustCompile(`[0-9]+ to [0-9]+`).FindAllString(hint, 1)
			}
			if words, ok := strings.CutPrefix(hint, "write one of "); ok {
				want = strings.Split(words, ", ")
			}
			for _, w := range want {
				if !strings.Contains(s.Effect, w) {
					t.Errorf("%s: %q does not say %s", name, s.Effect, w)
				}
			}
		}})
	}
}
