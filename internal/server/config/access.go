// SPDX-License-Identifier: Apache-2.0

package config

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"evensong/internal/proto/access"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/session"
)

// The authentication methods, in the order in which they are offered (client-protocol 2.2).
const (
	methodNull     = "NULL"
	methodIP       = "IP"
	MethodPassword = "PWORD"
)

var authMethods = []string{methodNull, methodIP, MethodPassword}

// The files of Spread, looked for in the working directory and then in accessDir.
const (
	networksFile  = "spread.access_ip"
	passwordsFile = "spread.access_pword"
)

// accessDir has the access files that are not in the working directory. It is a variable for tests.
var accessDir = "/etc"

// Access decides which clients the daemon admits, and what they may do. All files have been read. Sessions use it.
// LoadAccess returns it, and then nothing modifies it: a reload replaces all of it.
type Access struct {
	Methods []session.AuthMethod
	Rules   *access.Rules // nil: there are none
	// NetworksFile, PasswordsFile and RulesFile are the files that LoadAccess has read. Empty: it needed none.
	NetworksFile, PasswordsFile, RulesFile string
	// Warnings are the problems below severity Error.
	Warnings []Problem

	networks access.Networks // entries of NetworksFile
	users    passwords       // entries of PasswordsFile
}

// ChangedFiles names the files of addresses and passwords that have other entries than before, which may be nil.
func (a *Access) ChangedFiles(before *Access) (out []string) {
	if before == nil {
		return nil
	}
	if a.NetworksFile != "" && a.NetworksFile == before.NetworksFile && !slices.Equal(a.networks, before.networks) {
		out = append(out, "AccessIPFile: entries of "+a.NetworksFile)
	}
	if a.PasswordsFile != "" && a.PasswordsFile == before.PasswordsFile && !reflect.DeepEqual(a.users, before.users) {
		out = append(out, "AccessPasswordFile: entries of "+a.PasswordsFile)
	}
	return out
}

// PasswordHash returns the hash of a user's password; empty: there is no such user.
func (a *Access) PasswordHash(user string) string { return a.users[user] }

// LoadAccess reads the files that the methods of c need and checks everything. It does not change c. The error is
// Problems, all at once; the Access of an error is nil.
func LoadAccess(c *Config) (*Access, error) {
	a := &Access{}
	problems := append(a.loadRules(c), c.unusedAccessSettings()...)
	allowed := c.Auth.allowed()
	for _, name := range authMethods {
		required := slices.Contains(c.Auth.Required, name)
		if !required && !slices.Contains(allowed, name) {
			continue
		}
		m := session.AuthMethod{Name: name, Required: required, Unlisted: !slices.Contains(allowed, name)}
		switch name {
		case methodNull:
		case methodIP:
			var more Problems
			a.NetworksFile, a.networks, more = loadAccessFile(c, c.Auth.NetworksFile, networksFile, name,
				"AccessIPFile", parseNetworks)
			problems = append(problems, more...)
			m.Check = func(peer netip.Addr, _ []byte) bool { return a.networks.Contains(peer) }
		case MethodPassword:
			var more Problems
			a.PasswordsFile, a.users, more = loadAccessFile(c, c.Auth.PasswordsFile, passwordsFile, name,
				"AccessPasswordFile", parsePasswords)
			problems = append(problems, more...)
			const risk = ". With them, attackers can guess passwords at their own speed"
			problems = append(problems, exposed(a.PasswordsFile, "hashes", risk)...)
			m.CredentialBytes = frame.PasswordCredentials(false)
			m.Answer = true
			m.Hash = a.PasswordHash
			m.HasFile = a.PasswordsFile != ""
			m.Check = func(netip.Addr, []byte) bool { return false } // only a check of the hash admits a client
		}
		a.Methods = append(a.Methods, m)
	}
	if problems.Errors() > 0 {
		return nil, problems
	}
	a.Warnings = problems
	return a, nil
}

// withFiles adds Access, Keys and Certificate to a configuration. err has the mistakes found before.
func (c Config) withFiles(err error) (Config, error) {
	problems, isProblems := errors.AsType[Problems](err)
	if err != nil && !isProblems {
		return c, err
	}
	a, accessErr := LoadAccess(&c)
	k, keysErr := LoadKeys(&c)
	certificate, tlsErr := LoadTLS(&c, time.Now())
	peerCertificate, peerErr := LoadPeerTLS(&c, time.Now())
	for _, e := range []error{accessErr, keysErr, tlsErr, peerErr} {
		if more, ok := errors.AsType[Problems](e); ok {
			problems = append(problems, more...)
		}
	}
	if errors.Join(err, accessErr, keysErr, tlsErr, peerErr) != nil {
		return c, problems
	}
	c.Access, c.Keys, c.Certificate = a, k, certificate
	c.Warnings = append(slices.Clip(c.Warnings), a.Warnings...)
	c.Peering.Certificate = peerCertificate
	for _, loaded := range []*Certificate{certificate, peerCertificate} {
		if loaded != nil {
			c.Warnings = append(c.Warnings, loaded.Warnings...)
		}
	}
	c.found(&c.Auth.NetworksFile, "AccessIPFile", a.NetworksFile)
	c.found(&c.Auth.PasswordsFile, "AccessPasswordFile", a.PasswordsFile)
	return c, nil
}

// Files returns the files that a reload reads again, as the operator has named them: the configuration, keys,
// certificates and access files.
func (c *Config) Files() (out []string) {
	if c.FromFile() {
		out = append(out, c.Source)
	}
	for _, path := range []string{
		c.Local.KeyFile, c.Peering.CAFile, c.Peering.CertFile, c.Peering.KeyFile,
		c.TLS.CertFile, c.TLS.KeyFile, c.TLS.ClientCAFile, c.Auth.NetworksFile, c.Auth.PasswordsFile, c.Auth.RulesFile,
	} {
		if path != "" {
			out = append(out, path)
		}
	}
	return out
}

// found notes the path of a file that no setting names.
func (c *Config) found(field *string, key, path string) {
	if *field == "" && path != "" {
		*field, c.origins[key] = path, Origin{Derived, "default path"}
	}
}

// loadAccessFile reads the file at path, or the default file if path is empty. It returns the path of the file.
func loadAccessFile[T any](c *Config, path, usual, method, directive string, parse func(string, []byte) (T, Problems)) (found string, value T, problems Problems) {
	candidates := []string{path}
	if path == "" {
		candidates = []string{usual, filepath.Join(accessDir, usual)}
	}
	for _, name := range candidates {
		data, err := readAccessFile(name)
		if errors.Is(err, fs.ErrNotExist) && path == "" {
			continue
		}
		if err != nil {
			return "", value, Problems{{File: c.origins[directive].Where, Severity: Error,
				Text: fmt.Sprintf("authentication method %s: %v", method, err), Hint: "choose a file that the daemon can read, or remove the method"}}
		}
		value, problems = parse(name, data)
		return name, value, problems
	}
	severity := Error
	if !slices.Contains(c.Auth.Required, method) && len(c.Auth.allowed()) > 1 {
		severity = Warning // as in Spread, the method refuses every client, and the others work
	}
	return "", value, Problems{{File: c.methodOrigin(method), Severity: severity,
		Text: fmt.Sprintf("authentication method %s needs the file %s, which is neither in the working directory nor in %s", method, usual, accessDir),
		Hint: fmt.Sprintf("create the file, set %s to a different file, or remove the method; see evensong help security", directive)}}
}

func readAccessFile(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, MaxFileSize+1))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return data, nil
}

// fromHere returns where a missing file with a relative path was expected, and nothing for an absolute path.
func fromHere(path string) string {
	if filepath.IsAbs(path) {
		return ""
	}
	dir, err := os.Getwd()
	if err != nil {
		return ""
	}
	return "; a relative path starts at the working directory, " + dir
}

// exposed warns about a file with secrets that other users can read.
func exposed(file, secrets, hint string) Problems {
	info, err := os.Stat(file)
	if err != nil || runtime.GOOS == "windows" || info.Mode().Perm()&0o007 == 0 {
		return nil
	}
	return Problems{{File: file, Severity: Warning, Hint: "run: chmod o-rwx " + file + hint,
		Text: fmt.Sprintf("every user of this machine can read the %s (mode %04o)", secrets, info.Mode().Perm())}}
}

// allowed returns the methods that a client may choose. The default is NULL.
func (a *Auth) allowed() []string {
	if a.Allowed == nil && a.Required == nil {
		return []string{methodNull}
	}
	return a.Allowed
}

// uses reports whether a method is required or allowed.
func (a *Auth) uses(method string) bool {
	return slices.Contains(a.Required, method) || slices.Contains(a.allowed(), method)
}

// loadRules reads the rules of c, from the configuration file or a file of their own.
func (a *Access) loadRules(c *Config) (problems Problems) {
	rules := &access.Rules{List: c.Auth.Rules, Deny: c.Auth.Policy == policyDeny}
	if a.RulesFile = c.Auth.RulesFile; a.RulesFile != "" {
		data, err := readAccessFile(a.RulesFile)
		if err != nil {
			return Problems{{File: c.origins["AccessRulesFile"].Where, Severity: Error, Text: fmt.Sprintf("access rules: %v", err),
				Hint: "choose a file that the daemon can read"}}
		}
		rules.List, problems = parseRules(a.RulesFile, data)
	}
	if rules.Deny && len(rules.List) == 0 && problems.Errors() == 0 {
		problems = append(problems, Problem{File: c.origins["AccessControlPolicy"].Where, Severity: Warning,
			Text: "AccessControlPolicy is DENY and there are no rules, so the daemon refuses every client", Hint: "write AccessRules { allow ... }"})
	}
	switch block := c.origins[rulesKeyword]; {
	case !rules.Empty() || problems.Errors() > 0:
	case a.RulesFile != "":
		problems = append(problems, noRules(a.RulesFile, "the file", "AccessRulesFile"))
	case block.Kind == FromFile:
		problems = append(problems, noRules(block.Where, "the block", rulesKeyword))
	}
	problems = append(problems, c.ruleProblems(rules)...)
	if !rules.Empty() {
		a.Rules = rules
	}
	return problems
}

// knowsUsers means that the daemon learns which users connect to its Unix sockets.
const knowsUsers = runtime.GOOS == "linux"

// methodOrigin is the setting that names a method.
func (c *Config) methodOrigin(method string) string {
	if slices.Contains(c.Auth.Required, method) {
		return c.origins["RequiredAuthMethods"].Where
	}
	return c.origins["AllowedAuthMethods"].Where
}

// methods is a list of authentication methods. An unknown one is an error: without it, the daemon could admit everyone.
func methods(p *[]string) field {
	f := list(`"..."`, nil, func() []string { return *p })
	f.phrase = func(s string) bool {
		isUnknown := func(word string) bool { return !slices.Contains(authMethods, word) }
		return !slices.ContainsFunc(strings.Fields(s), isUnknown)
	}
	f.set = func(g *given) {
		*p = []string{}
		words := strings.Fields(strings.Join(g.words, " "))
		if len(words) == 0 && (!g.inFile || g.key == "AllowedAuthMethods") {
			g.refuse("write NULL, IP or PWORD, or remove the setting", "%s has no method", g.key)
		}
		for _, word := range words {
			hint := didYouMean(word, authMethods, "the methods are "+strings.Join(authMethods, ", "))
			if strings.Contains(word, ",") && strings.Trim(word, ",") != "" {
				hint = "separate methods with spaces: \"" + strings.Trim(strings.ReplaceAll(word, ",", " "), " ") + "\""
			}
			if !slices.Contains(authMethods, word) {
				g.refuse(hint, "unknown authentication method %s", shown(word))
			} else if !slices.Contains(*p, word) {
				*p = append(*p, word)
			}
		}
	}
	return f
}

// rulesFile is a file of rules. A flag replaces the rules of the configuration file.
func rulesFile(c *Config) field {
	f := path(&c.Auth.RulesFile)
	set := f.set
	f.set = func(g *given) {
		if !g.inFile {
			c.Auth.Rules = nil
			delete(c.origins, rulesKeyword)
		}
		set(g)
	}
	return f
}

// authProblems checks the lists of methods against each other.
func (c *Config) authProblems() (out keyedProblems) {
	add := func(hint, text string) { out.add(Error, text, hint, "RequiredAuthMethods", "AllowedAuthMethods") }
	a := &c.Auth
	switch {
	case a.Required != nil && len(a.Required) == 0 && a.Allowed == nil:
		add("to admit clients without authentication, add AllowedAuthMethods = NULL, or remove RequiredAuthMethods",
			"the Spread toolkit refuses every client if RequiredAuthMethods is empty and AllowedAuthMethods is not set")
	case len(a.Required) > 0 && a.Allowed == nil:
		add("add AllowedAuthMethods = "+a.Required[0], "RequiredAuthMethods without AllowedAuthMethods allows no method, so no client can connect")
	case len(a.Allowed) > 0 && slices.Contains(a.Required, MethodPassword) && !slices.Contains(a.Allowed, MethodPassword):
		add("add PWORD to AllowedAuthMethods", "method PWORD is required but not allowed, so clients would not send a password")
	}
	return out
}

// unusedAccessSettings reports settings that keep no client out, because another setting is missing.
func (c *Config) unusedAccessSettings() (out Problems) {
	a := &c.Auth
	if c.Local.UnixGroup != "" && c.Local.UnixMode == 0 {
		out = append(out, Problem{File: c.origins["UnixSocketGroup"].Where, Severity: Error,
			Text: "UnixSocketGroup keeps no user out, because the default mode lets all users connect",
			Hint: "set UnixSocketMode = 0660 to admit only that group, or 0666 to admit all users"})
	}
	for _, f := range []struct{ method, path, key string }{{methodIP, a.NetworksFile, "AccessIPFile"}, {MethodPassword, a.PasswordsFile, "AccessPasswordFile"}} {
		if f.path != "" && !a.uses(f.method) {
			out = append(out, Problem{File: c.origins[f.key].Where, Severity: Error,
				Text: fmt.Sprintf("%s is set, but the method %s is neither required nor allowed", f.key, f.method),
				Hint: fmt.Sprintf("add %s to RequiredAuthMethods or AllowedAuthMethods, or remove %s", f.method, f.key)})
		}
	}
	return out
}

// parseMode reads the permissions of a socket, octal digits such as 0660.
func parseMode(v string) (fs.FileMode, error) {
	digits := strings.TrimPrefix(v, "0o")
	mode, err := strconv.ParseUint(digits, 8, 32)
	if err != nil || len(digits) > 4 {
		return 0, fmt.Errorf("%q is not a mode; write octal digits such as 0660", v)
	}
	switch {
	case mode > 0o777:
		return 0, fmt.Errorf("mode %s is out of range; choose 0200 to 0777", v)
	case mode&0o222 == 0:
		return 0, fmt.Errorf("with mode %s, no client can connect; clients need write permission", v)
	}
	return fs.FileMode(mode), nil
}

// permissions returns the mode of a socket.
func permissions(p *fs.FileMode) field {
	return field{
		example: "0660",
		set: func(g *given) {
			mode, err := parseMode(g.words[0])
			if err != nil {
				g.refuse("set 0666 for all users of this machine, or 0660 for the owner and the group", "%v", err)
				return
			}
			*p = mode
		},
		show: func(bool) string {
			if *p == 0 {
				return ""
			}
			return fmt.Sprintf("%04o", *p)
		},
	}
}
