// SPDX-License-Identifier: Apache-2.0

package config

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"regexp"
	"strings"
	"text/tabwriter"
)

// Report is a configuration as commands show it: the JSON form is an interface for scripts.
type Report struct {
	File     string          `json:"file,omitempty"`
	Valid    bool            `json:"valid"`
	Problems []Problem       `json:"problems"`
	Daemons  []ReportDaemon  `json:"daemons"`
	Segments []ReportSegment `json:"segments"`
	Values   []ReportValue   `json:"values"`
	Rules    []ReportRule    `json:"access_rules,omitempty"`
}

// ReportDaemon is one row of the table of daemons.
type ReportDaemon struct {
	Rank       int               `json:"rank"` // place in the ring, from 1; 0 where the ring is ordered by name
	Name       string            `json:"name"`
	Address    string            `json:"address"` // host:port while the host is not resolved, or has several; empty if not known
	Host       string            `json:"host,omitempty"`
	Segment    int               `json:"segment"` // from 1
	Interfaces []ReportInterface `json:"interfaces,omitempty"`
}

// ReportInterface is one address of a stanza.
type ReportInterface struct {
	Address       string `json:"address"`
	Client        bool   `json:"client"`
	DaemonTraffic bool   `json:"daemon_traffic"`
	Monitor       bool   `json:"monitor"`
}

// ReportSegment is one row of the table of segments.
type ReportSegment struct {
	Number  int         `json:"number"` // from 1
	Kind    SegmentKind `json:"kind"`
	Address string      `json:"address,omitempty"`
	Port    uint16      `json:"port"`
	Daemons []string    `json:"daemons"`
}

// ReportValue is a value in force and where it came from.
type ReportValue struct {
	Key    string `json:"key"`
	Value  string `json:"value"` // empty: the default, see FillDefaults
	Origin Origin `json:"origin"`
}

// ReportRule is one access rule and its place.
type ReportRule struct {
	Rule  string `json:"rule"`
	Where string `json:"origin"`
}

// NewReport describes c and the error that Parse, Assemble or Resolve returned with it. An error that is not Problems
// is reported as a problem without a place.
func NewReport(c *Config, err error) Report {
	r := Report{File: c.Source, Valid: err == nil, Problems: []Problem{}, Daemons: []ReportDaemon{}, Segments: []ReportSegment{}, Values: []ReportValue{}}
	problems, isProblems := errors.AsType[Problems](err)
	switch {
	case isProblems:
		r.Problems = append(r.Problems, problems...)
	case err != nil:
		r.Problems = append(r.Problems, Problem{Severity: Error, Text: err.Error()})
	default:
		r.Problems = append(r.Problems, c.Warnings...)
	}
	for i, d := range c.Daemons {
		row := ReportDaemon{Name: d.Name, Host: d.Host, Segment: d.Segment + 1, Address: d.Addr.String()}
		if c.Ranked {
			row.Rank = i + 1
		}
		switch {
		case d.Addr.Addr().IsValid():
		case len(PreferIPv4(d.Addrs)) == 1:
			row.Address = netip.AddrPortFrom(PreferIPv4(d.Addrs)[0], d.Addr.Port()).String()
		case d.Host == "":
			row.Address = "" // this daemon without a file, or a daemon with an invalid address
		default:
			row.Address = fmt.Sprintf("%s:%d", d.Host, d.Addr.Port())
		}
		for _, in := range d.Interfaces {
			a := in.Host
			if in.Addr.IsValid() {
				a = in.Addr.String()
			}
			row.Interfaces = append(row.Interfaces, ReportInterface{a, in.Client, in.DaemonTraffic, in.Monitor})
		}
		r.Daemons = append(r.Daemons, row)
	}
	for i, s := range c.Segments {
		row := ReportSegment{Number: i + 1, Kind: s.Kind, Port: s.Addr.Port(), Daemons: []string{}}
		if a := s.Addr.Addr(); a.IsValid() && s.Kind != Unicast {
			row.Address = a.String()
		}
		for _, n := range s.Daemons {
			row.Daemons = append(row.Daemons, c.label(n))
		}
		r.Segments = append(r.Segments, row)
	}
	r.Values = c.values()
	for _, rule := range c.rules() {
		r.Rules = append(r.Rules, ReportRule{rule.Text, rule.Where})
	}
	return r
}

// values lists everything that has a value of its own, in the order of the documentation.
func (c *Config) values() (out []ReportValue) {
	for _, s := range settings {
		if s.field == nil {
			continue
		}
		if f, origin := s.field(c), c.origins[s.key()]; f.show != nil {
			out = append(out, ReportValue{s.reportKey(), f.show(origin.Kind != FromDefault), origin})
		}
	}
	return out
}

// FillDefaults sets the value in force where a setting has none: from inForce, by the key, or else the default in
// Settings.
func (r Report) FillDefaults(inForce map[string]string) {
	for i := range r.Values {
		if v := &r.Values[i]; v.Value == "" {
			s, _ := settingOf(v.Key)
			v.Value = cmp.Or(inForce[v.Key], s.Default, "no effect")
		}
	}
}

// WriteJSON writes the report as one indented JSON object.
func (r Report) WriteJSON(w io.Writer) error {
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	enc.SetEscapeHTML(false)
	return enc.Encode(r)
}

// TextOptions choose what WriteText shows.
type TextOptions struct {
	Origin bool // a column with the origin of each value
	All    bool // also defaults
}

// WriteText writes the report for people: problems first, then the tables, then one line of summary.
func (r Report) WriteText(w io.Writer, opts TextOptions) error {
	var b strings.Builder
	for _, p := range r.Problems {
		hint := p.Hint
		p.Hint = ""
		fmt.Fprintln(&b, p)
		if hint != "" {
			fmt.Fprintf(&b, "    %s\n", hint)
		}
	}
	if len(r.Problems) > 0 {
		fmt.Fprintln(&b)
	}
	table := func(title string, rows [][]string) {
		if len(rows) == 0 {
			return
		}
		tw := tabwriter.NewWriter(&b, 0, 8, 2, ' ', 0)
		fmt.Fprintln(tw, title)
		for _, row := range rows {
			for i := range row {
				row[i] = printable(row[i])
			}
			fmt.Fprintln(tw, strings.Join(row, "\t"))
		}
		tw.Flush()
		fmt.Fprintln(&b)
	}
	var rows [][]string
	for _, d := range r.Daemons {
		rank := "-"
		if d.Rank > 0 {
			rank = fmt.Sprint(d.Rank)
		}
		rows = append(rows, []string{rank, cmp.Or(d.Name, "-"), cmp.Or(d.Address, "-"),
			fmt.Sprint(d.Segment), d.interfaces()})
	}
	table("RANK\tDAEMON\tADDRESS\tSEGMENT\tINTERFACES", rows)
	rows = nil
	for _, s := range r.Segments {
		rows = append(rows, []string{fmt.Sprint(s.Number), s.Kind.String(), cmp.Or(s.Address, "-"), fmt.Sprint(s.Port), strings.Join(s.Daemons, " ")})
	}
	table("SEGMENT\tKIND\tADDRESS\tPORT\tDAEMONS", rows)
	rows = nil
	columns := func(first, origin, last string) []string {
		if opts.Origin {
			return []string{first, origin, last}
		}
		return []string{first, last}
	}
	for _, v := range r.Values {
		if v.Value != "" || opts.All {
			rows = append(rows, columns(v.Key, v.Origin.String(), cmp.Or(v.Value, "-")))
		}
	}
	table(strings.Join(columns("SETTING", "ORIGIN", "VALUE"), "\t"), rows)
	rows = nil
	for i, rule := range r.Rules {
		rows = append(rows, columns(fmt.Sprint(i+1), rule.Where, rule.Rule))
	}
	table(strings.Join(columns("RULE", "ORIGIN", "ACCESS"), "\t"), rows)
	fmt.Fprintln(&b, r.Summary())
	_, err := io.WriteString(w, trailingSpaces.ReplaceAllString(b.String(), ""))
	return err
}

// Summary is one line: "spread.conf: 3 daemons, 1 segment: no errors, 2 warnings, 1 notice". Where there is no notice
// it says nothing of them: they are no faults.
func (r Report) Summary() string {
	problems := Problems(r.Problems)
	text := fmt.Sprintf("%s: %s, %s: %s, %s", cmp.Or(r.File, "configuration"),
		count(len(r.Daemons), "daemon"), count(len(r.Segments), "segment"),
		count(problems.Errors(), "error"), count(problems.count(Warning), "warning"))
	if notices := problems.count(Notice); notices > 0 {
		text += ", " + count(notices, "notice")
	}
	return text
}

func count(n int, noun string) string {
	switch n {
	case 0:
		return "no " + noun + "s"
	case 1:
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

func (d ReportDaemon) interfaces() string {
	if len(d.Interfaces) == 0 {
		return "all"
	}
	var out []string
	for _, in := range d.Interfaces {
		letters := ""
		for _, l := range []struct {
			on     bool
			letter string
		}{{in.Client, "C"}, {in.DaemonTraffic, "D"}, {in.Monitor, "M"}} {
			if l.on {
				letters += l.letter
			}
		}
		out = append(out, letters+" "+in.Address)
	}
	return strings.Join(out, ", ")
}

// trailingSpaces matches the spaces that the last column of a table leaves at the ends of lines.
var trailingSpaces = regexp.MustCompile(`(?m) +$`)
