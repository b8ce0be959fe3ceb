// SPDX-License-Identifier: Apache-2.0

package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// EnvPrefix begins the names of the environment variables: --token-timeout is EVENSONG_TOKEN_TIMEOUT.
const EnvPrefix = "EVENSONG_"

// OriginKind says which kind of source a value came from. A greater kind wins over a smaller one.
type OriginKind uint8

const (
	FromDefault OriginKind = iota // not set
	Derived                       // decided from other values
	FromFile
	FromEnv
	FromFlag
)

// Origin says where a value in force came from.
type Origin struct {
	Kind OriginKind
	// Where is "spread.conf:7", "EVENSONG_NAME", "--name", or for Derived the reason.
	Where string
}

// String is "default", "decided: reason", or the place.
func (o Origin) String() string {
	switch o.Kind {
	case FromDefault:
		return "default"
	case Derived:
		return "decided: " + o.Where
	}
	return o.Where
}

// MarshalText is String, for JSON.
func (o Origin) MarshalText() ([]byte, error) { return []byte(o.String()), nil }

// Origin tells where the value called key came from; key is the keyword of a directive or the name of a flag.
func (c *Config) Origin(key string) Origin {
	s, _ := settingOf(key)
	return c.origins[s.key()]
}

// Values holds the values of flags, for Assemble.
type Values struct {
	given map[string]*FlagValue
}

// FlagValue is one setting as a parser of flags sees it.
type FlagValue struct {
	words []string
	isSet bool
	list  bool
	kind  string
}

// String returns the given words.
func (v *FlagValue) String() string { return strings.Join(v.words, ",") }

// Type names the value in the help text.
func (v *FlagValue) Type() string { return v.kind }

// Set keeps the text. Assemble checks it, and reports all mistakes at once.
func (v *FlagValue) Set(s string) error {
	switch { // the flag may have taken the next flag as its value
	case !strings.HasPrefix(s, "-"):
	case v.kind == "BOOL":
		return errors.New("write true or false after the flag")
	case v.kind == "HOST[:PORT]":
		return errors.New("write an address after the flag")
	}
	v.isSet = true
	if !v.list {
		v.words = []string{s}
		return nil
	}
	v.words = append(v.words, splitList(s)...)
	return nil
}

// NewValues calls define for the flag of each setting. The caller's parser then sets the values.
func NewValues(define func(value *FlagValue, name, usage string)) *Values {
	v := &Values{given: make(map[string]*FlagValue)}
	for _, s := range settings {
		if s.Flag != "" {
			v.given[s.Flag] = &FlagValue{list: s.field(new(Config)).list, kind: s.Value}
			define(v.given[s.Flag], s.Flag, s.usage())
		}
	}
	return v
}

// Assemble puts a flag over an environment variable over the file over the default and checks the result. file is the
// parsed file, or nil to run without one; getenv is os.LookupEnv or a table; v may be nil. An empty variable counts as
// not given.
//
// With no file the daemons are this one and its peers, and hostName supplies the name if none is given. Host names are
// left to Resolve. The error is Problems: everything wrong in flags and environment, in the order of Options.
func Assemble(file *Config, v *Values, getenv func(string) (string, bool),
	hostName func() (string, error)) (Config, error) {
	c := Config{}
	if file != nil {
		c = *file
	}
	return assemble(c, func(s *Setting, list bool) ([]string, Origin) { return v.lookup(s, list, getenv) }, hostName)
}

// A Field is the value of a setting in a program that embeds the daemon.
type Field struct {
	Name  string // for messages
	Flag  string // of the setting
	Value any    // fmt.Sprint gives the text of the flag, unless it is a list of words; the zero value counts as not given
}

// Embed is Assemble for a program that embeds the daemon. fields take the place of flags. base has the values that need
// no parsing, with the peers in Daemons and the names of all members in VoterNames.
func Embed(base Config, fields []Field, hostName func() (string, error)) (Config, error) {
	base.Embedded = true
	err := checkNames("the field", base.VoterNames)
	if err != nil {
		return base, Problems{{File: "Voters", Severity: Error, Text: err.Error()}}
	}
	return assemble(base, func(s *Setting, _ bool) ([]string, Origin) {
		i := slices.IndexFunc(fields, func(f Field) bool { return f.Flag == s.Flag })
		if i < 0 || reflect.ValueOf(fields[i].Value).IsZero() {
			return nil, Origin{}
		}
		words, isList := fields[i].Value.([]string)
		if !isList {
			words = []string{fmt.Sprint(fields[i].Value)}
		}
		return words, Origin{FromFlag, fields[i].Name}
	}, hostName)
}

// assemble puts the values that lookup finds over those of c, and checks the result.
func assemble(c Config, lookup func(s *Setting, list bool) ([]string, Origin),
	hostName func() (string, error)) (Config, error) {
	help := helpHint
	if c.Embedded {
		help = ""
	}
	if c.origins = maps.Clone(c.origins); c.origins == nil {
		c.origins = make(map[string]Origin)
	}
	c.overridden = map[string]string{}
	problems := Problems(slices.Clone(c.Warnings))
	aboutTimers := func(p Problem) bool { return p.OfTimers }
	for _, s := range settings {
		if s.Flag == "" {
			continue
		}
		f := s.field(&c)
		words, origin := lookup(&s, f.list)
		if origin.Kind == FromDefault {
			continue
		}
		if c.origins[s.key()].Kind == FromFile && f.show != nil {
			c.overridden[s.key()] = f.show(true)
		}
		before := len(problems)
		f.set(&given{key: s.Flag, words: words, report: func(_ int, severity Severity, hint, text string) {
			if hint != "" {
				text += "; " + hint
			}
			problems = append(problems, Problem{File: origin.Where, Severity: severity, Text: text, Hint: help})
		}})
		if len(problems) > before {
			continue
		}
		c.origins[s.key()] = origin
		if s.Flag == "token-timeout" {
			problems = slices.DeleteFunc(problems, aboutTimers) // the notice speaks of the value replaced
		}
	}
	if problems.Errors() > 0 {
		_, err := problems.split()
		return c, err
	}
	if len(c.Segments) == 0 { // there is no file, or --peer replaces its daemons
		problems = append(problems, c.addSelf(hostName)...)
	}
	if c.Ranked && c.Local.Name != "" {
		_, err := Identify(&c, c.Local.Name, nil)
		if more, ok := errors.AsType[Problems](err); ok {
			problems = append(problems, more...)
		}
	}
	for _, p := range slices.Concat(c.authProblems(), c.tlsProblems(), c.windowProblems(), c.primaryProblems(),
		c.dataProblems(), c.Sessions.problems(), c.Timers.problems()) {
		if overridden(&c, p.keys) { // otherwise the file's own problem is there already, with its place
			p.File = c.lastOrigin(p.keys)
			problems = append(problems, p.Problem)
		}
	}
	problems = append(problems, c.adminProblems()...)
	c.implyTLSRequired()
	if c.Embedded && c.Access != nil && c.Access.Rules != nil { // LoadAccess checks the rules of other daemons
		problems = append(problems, c.ruleProblems(c.Access.Rules)...)
	}
	for _, p := range slices.Concat(c.etcdProblems(), c.peeringProblems(), c.joinProblems()) { // only here, because flags may complete the file
		p.File = c.lastOrigin(p.keys)
		problems = append(problems, p.Problem)
	}
	for _, p := range slices.Concat(c.nameProblems(), c.addressProblems()) {
		if !slices.Contains(problems, p) {
			problems = append(problems, p)
		}
	}
	c.decide()
	var err error
	c.Warnings, err = problems.split()
	return c, err
}

// helpHint follows a value that a flag or variable cannot have.
const helpHint = "see evensong serve --help"

// OnlyFlags reports whether all errors are invalid values of flags: then the command line is wrong, and no file.
func (ps Problems) OnlyFlags() bool {
	return !slices.ContainsFunc(ps, func(p Problem) bool {
		return p.Severity == Error && (p.Hint != helpHint || !strings.HasPrefix(p.File, "--"))
	})
}

// overridden reports whether one of the keys was given by flag or environment.
func overridden(c *Config, keys []string) bool {
	return slices.ContainsFunc(keys, func(k string) bool { return c.origins[k].Kind > FromFile })
}

func (c *Config) lastOrigin(keys []string) string {
	best := Origin{}
	for _, k := range keys {
		if o := c.origins[k]; o.Kind > best.Kind {
			best = o
		}
	}
	return best.Where
}

// lookup finds the source of greatest precedence above the file.
func (v *Values) lookup(s *Setting, list bool, getenv func(string) (string, bool)) ([]string, Origin) {
	if v != nil && v.given[s.Flag].isSet {
		return v.given[s.Flag].words, Origin{FromFlag, "--" + s.Flag}
	}
	text, ok := getenv(s.Variable())
	switch {
	case !ok || text == "":
		return nil, Origin{}
	case list:
		return splitList(text), Origin{FromEnv, s.Variable()}
	}
	// Templates leave white space around values. These two settings can include it, and a daemon must still find its
	// data and its cluster after an upgrade.
	isLiteral := s.Flag == "state-dir" || s.Flag == "cluster"
	if !isLiteral && strings.TrimSpace(text) != "" {
		text = strings.TrimSpace(text)
	}
	return []string{text}, Origin{FromEnv, s.Variable()}
}

// splitList splits the text of a flag or a variable at commas. The list may have braces, as in a file.
func splitList(s string) []string {
	s = strings.TrimSpace(s)
	if strings.HasPrefix(s, "{") && strings.HasSuffix(s, "}") {
		s = s[1 : len(s)-1]
	}
	list := strings.Split(s, ",")
	for i := range list {
		list[i] = strings.TrimSpace(list[i])
	}
	return list
}

// checkIdentity judges the name of a user or group of the system.
func checkIdentity(v string) error {
	if v == "" || len(v) > maxUserName || strings.ContainsAny(v, " :\x00") {
		return fmt.Errorf("%q cannot be a user or group; use 1 to %d bytes without spaces and colons", v, maxUserName)
	}
	return nil
}

func checkClusterName(v string) error {
	if len(v) > MaxClusterName {
		return fmt.Errorf("the cluster name is too long (%d > %d bytes)", len(v), MaxClusterName)
	}
	for _, r := range v {
		if r < ' ' || r == 0x7f || r == '\ufffd' {
			return fmt.Errorf("the cluster name %q contains a control character or is not UTF-8", v)
		}
	}
	return nil
}

func checkPath(v string) error {
	switch {
	case v == "" || strings.ContainsRune(v, 0):
		return errors.New("the value is empty or contains a zero byte")
	case len(v) > maxPath:
		return fmt.Errorf("the value is too long (%d > %d bytes)", len(v), maxPath)
	}
	return nil
}

func (c *Config) setPeers(list []string) error {
	if len(list) > MaxDaemons { // the list may have this daemon
		return fmt.Errorf("%d peers; a cluster has at most %d daemons", len(list), MaxDaemons)
	}
	var out []Daemon
	var errs []string
	for _, s := range list {
		d, err := parsePeer(s)
		switch {
		case err != nil:
			errs = append(errs, fmt.Sprintf("peer %q: %v", s, err))
		case d.Name != "" && slices.ContainsFunc(out, func(o Daemon) bool { return o.Name == d.Name }):
			errs = append(errs, fmt.Sprintf("peer %q: another peer has the same name", s))
		default:
			out = append(out, d)
		}
	}
	if len(errs) > 0 {
		return errors.New(strings.Join(errs, ", "))
	}
	c.Daemons, c.Segments, c.Ranked = out, nil, false
	return nil
}

// ParseHost reads a peer without a name: HOST or HOST:PORT. HOST is a host name or an address.
func ParseHost(s string) (Daemon, error) {
	e, err := parseEndpoint(s)
	switch {
	case err != nil:
		return Daemon{}, err
	case e.addr.IsValid() && (e.addr.IsUnspecified() || e.addr.IsMulticast()):
		return Daemon{}, fmt.Errorf("%s is not the address of a host", e.addr)
	}
	return Daemon{Host: e.host, Addr: netip.AddrPortFrom(e.addr, cmp.Or(e.port, DefaultPort))}, nil
}

func parsePeer(s string) (Daemon, error) {
	name, where, named := strings.Cut(s, "=")
	if !named {
		name, where = "", s
	} else if err := checkDaemonName(name); err != nil {
		return Daemon{}, err
	}
	d, err := ParseHost(where)
	d.setName(name)
	return d, err
}

func (c *Config) setBind(list []string) error {
	var out []netip.AddrPort
	for _, s := range list {
		e, err := parseEndpoint(s)
		if err != nil {
			return err
		}
		if !e.addr.IsValid() || e.addr.IsMulticast() {
			return fmt.Errorf("%q is not an IP address; use an address of this machine, not a host name", s)
		}
		out = append(out, netip.AddrPortFrom(e.addr, cmp.Or(e.port, DefaultPort)))
	}
	c.Local.Bind = out
	return nil
}

func (c *Config) setListen(list []string) error {
	for _, s := range list {
		host, port, err := net.SplitHostPort(s)
		if err != nil {
			return fmt.Errorf("%q is not HOST:PORT", s)
		}
		if _, err := strconv.ParseUint(port, 10, 16); err != nil {
			return fmt.Errorf("port %q is not a number from 0 to 65535", port)
		}
		if host == "" {
			continue
		}
		if _, err := netip.ParseAddr(host); err != nil {
			if err := checkHostName(host); err != nil {
				return err
			}
		}
	}
	c.Local.Listen = slices.Clone(list)
	return nil
}

// maxUnixPath is what a socket address holds on the strictest of our systems (macOS: 104 with the final zero).
const maxUnixPath = 103

func (c *Config) setUnixSockets(list []string) error {
	if len(list) == 1 && list[0] == "none" {
		c.Local.UnixSockets = []string{}
		return nil
	}
	for _, s := range list {
		if err := checkPath(s); err != nil {
			return err
		}
		if len(s) > maxUnixPath {
			return fmt.Errorf("socket path %q is too long (%d > %d bytes)", s, len(s), maxUnixPath)
		}
		if filepath.Clean(s) == "." || strings.HasSuffix(s, "/") {
			return fmt.Errorf("%q is a directory, not the path of a socket", s)
		}
	}
	c.Local.UnixSockets = slices.Clone(list)
	return nil
}
