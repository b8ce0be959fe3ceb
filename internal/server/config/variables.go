// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hbollon/go-edlib"
)

// guardFlags are the settings without which the daemon lets more clients or daemons in.
var guardFlags = []string{
	"access-rules", "access-policy", "allowed-auth", "required-auth", "tls-required", "tls-client-ca", "cluster-key-file",
}

// MisspeltVariables warns of environment variables that nothing reads and that look like one that is read: the same
// letters with other underscores, a letter or two more or less at the end, or one other letter in a name that is long
// enough. environ has the form of os.Environ. Other unknown names are no mistake: container platforms set EVENSONG_PORT
// and the like for a service of that name. The warning is an error if c thus lacks one of guardFlags.
func (c *Config) MisspeltVariables(environ []string) (problems Problems) {
	letters := func(name string) string { return strings.ReplaceAll(name, "_", "") }
	known := make(map[string]bool)
	for _, s := range settings {
		known[s.Variable()] = true
	}
	for _, v := range environ {
		name, value, _ := strings.Cut(v, "=")
		if !strings.HasPrefix(name, EnvPrefix) || known[name] || value == "" {
			continue
		}
		for _, s := range settings {
			a, b := letters(name), letters(s.Variable())
			ending := len(a)+len(b) > 2*len(letters(EnvPrefix))+14 && max(len(a), len(b))-min(len(a), len(b)) <= 2 && (strings.HasPrefix(a, b) || strings.HasPrefix(b, a))
			letter := len(b) > len(letters(EnvPrefix))+5 && len(a) <= len(b)+1 &&
				edlib.OSADamerauLevenshteinDistance(a, b) == 1
			isGuard := slices.Contains(guardFlags, s.Flag)
			isDirective := isGuard && a == letters(EnvPrefix)+strings.ToUpper(s.key())
			if a != b && !ending && !letter && !isDirective {
				continue
			}
			severity := Warning
			if isGuard && c.origins[s.key()].Kind == FromDefault {
				severity = Error
			}
			problems = append(problems, Problem{File: name, Severity: severity, Text: "Evensong does not use this variable", Hint: fmt.Sprintf("did you mean %s?", s.Variable())})
			break
		}
	}
	return problems
}
