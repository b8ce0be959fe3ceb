// SPDX-License-Identifier: Apache-2.0

package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	"evensong/internal/proto/access"
	"evensong/internal/proto/membership"
)

// Rereader returns a function that reads the configuration of c again, from the same file, flags and environment. It
// uses the absolute path of the file. Any goroutine may call the function, also after the process has given up its
// rights. It fails like Read, and does not look up names.
func (c *Config) Rereader(v *Values, getenv func(string) (string, bool), hostName func() (string, error)) func() (Config, error) {
	path, err := c.Source, error(nil)
	if path != "" {
		path, err = filepath.Abs(path)
	}
	return func() (Config, error) {
		switch {
		case err != nil:
			return Config{}, fmt.Errorf("configuration: %w", err)
		case c.Source == stdinName:
			return Config{}, errors.New("configuration: standard input cannot be read again; restart the daemon with -c FILE")
		case path == "":
			next, err := Assemble(nil, v, getenv, hostName)
			return next.withFiles(err)
		}
		return Read(path, v, getenv, hostName)
	}
}

// Change is one difference between a configuration in force and another one of the same daemon.
type Change struct {
	Key     string // of a value, or "daemons", "interfaces", "segments", "access rules", "rank"
	Text    string // what changes, in a few words
	Restart bool   // a running daemon cannot take it over
}

// Changes lists the differences of the resolved configuration next from now, for the daemon called name, which both
// have. Values come first, in the order of the documentation, and then daemons. A change in a file has its line.
// Without a name, Changes lists the differences that concern every daemon.
func Changes(now, next *Config, name string) []Change {
	var out []Change
	before := map[string]string{}
	for _, v := range now.values() {
		before[v.Key] = v.Value
	}
	for _, v := range next.values() {
		if v.Value == before[v.Key] {
			continue
		}
		text := fmt.Sprintf("%s: %s instead of %s", v.Key, cmp.Or(v.Value, "default"), cmp.Or(before[v.Key], "default"))
		if v.Value != "" {
			text += " (" + v.Origin.String() + ")"
		}
		// Only a restart begins or ends encryption. Daemons that encrypt cannot understand daemons that do not.
		sealing := (v.Key == keyFileKey || v.Key == "PeerCA") && (v.Value == "") != (before[v.Key] == "")
		s, _ := settingOf(v.Key)
		out = append(out, Change{v.Key, text, sealing || s.restart()})
	}
	out = append(out, changedKeys(now, next)...)
	if a, b := now.Voters(), next.Voters(); a != nil && b != nil && !membership.MajoritiesMeet(a, b) {
		out = append(out, Change{"PrimaryRule", "PrimaryRule = majority: a running daemon refuses this list, because two partitions could both have a majority. Add or remove one daemon at a time", true})
	}
	out = append(out, changedDaemons(now, next, name)...)
	if !slices.Equal(now.shared(), next.shared()) {
		out = append(out, Change{"segments", "multicast and broadcast addresses: until a restart, the daemon sends to new daemons separately", true})
	}
	hasSameText := func(a, b access.Rule) bool { return strings.TrimSpace(a.Text) == strings.TrimSpace(b.Text) }
	if a, b := now.rules(), next.rules(); !slices.EqualFunc(a, b, hasSameText) {
		out = append(out, Change{"access rules", fmt.Sprintf("access rules: %d instead of %d", len(b), len(a)), false})
		if len(a) == len(b) {
			out[len(out)-1].Text = fmt.Sprintf("access rules: %d, changed", len(b))
		}
	}
	return out
}

// OverriddenChanges lists the changes in the file that have no effect, because a flag or a variable has the setting.
func OverriddenChanges(now, next *Config) (out []string) {
	for _, key := range slices.Sorted(maps.Keys(next.overridden)) {
		if next.overridden[key] != now.overridden[key] {
			out = append(out, fmt.Sprintf("%s has changed in the file, but %v overrides it", key, next.origins[key]))
		}
	}
	return out
}

func changedDaemons(now, next *Config, name string) []Change {
	var out []Change
	say := func(restart bool, format string, args ...any) {
		out = append(out, Change{"daemons", fmt.Sprintf(format, args...), restart})
	}
	index := func(c *Config, d Daemon) int {
		if d.Name != "" {
			return c.Index(d.Name)
		}
		return slices.IndexFunc(c.Daemons, func(o Daemon) bool { return o.Name == "" && o.Addr == d.Addr && o.Host == d.Host })
	}
	where := func(a netip.AddrPort) string {
		if a.Addr().IsValid() {
			return a.String()
		}
		return "no address"
	}
	for i, d := range next.Daemons {
		k := index(now, d)
		if k < 0 {
			say(false, "daemon %s is new, at %s", next.label(i), where(d.Addr))
			continue
		}
		o := now.Daemons[k]
		if o.Addr != d.Addr {
			say(d.Name == name, "daemon %s is at %s instead of %s", next.label(i), where(d.Addr), where(o.Addr))
		}
		if (d.Name == name || name == "") && !slices.Equal(o.Interfaces, d.Interfaces) {
			out = append(out, Change{"interfaces", "interfaces of " + d.Name, true})
		}
	}
	for i, d := range now.Daemons {
		if index(next, d) < 0 {
			say(false, "daemon %s is removed", now.label(i))
		}
	}
	if a, b := now.Rank(now.Index(name)), next.Rank(next.Index(name)); a != b {
		out = append(out, Change{"rank", fmt.Sprintf("position in the ring: %s instead of %s", ordinal(int(b)+1), ordinal(int(a)+1)), true})
	}
	return out
}

// shared describes the segments in which one packet reaches several daemons.
func (c *Config) shared() []string {
	var out []string
	for _, s := range c.Segments {
		if s.Kind != Unicast && len(s.Daemons) > 1 {
			var daemons []string
			for _, i := range s.Daemons {
				daemons = append(daemons, c.label(i)+" "+c.Daemons[i].Addr.String())
			}
			slices.Sort(daemons) // their order does not matter here
			out = append(out, s.Addr.String()+" "+strings.Join(daemons, " "))
		}
	}
	return out
}

// rules returns the access rules. It has those of AccessRulesFile only after Read.
func (c *Config) rules() []access.Rule {
	if c.Access != nil && c.Access.Rules != nil {
		return c.Access.Rules.List
	}
	return c.Auth.Rules
}
