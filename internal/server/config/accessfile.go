// SPDX-License-Identifier: Apache-2.0

package config

import (
	"bytes"
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"unicode/utf8"

	"evensong/internal/proto/access"
	"evensong/internal/shared/textfile"
)

// maxAccessEntries limits the entries of a file of networks or passwords, because the daemon compares each client with
// all of them.
const maxAccessEntries = 10_000

// accessReader reads a file with one entry on each line, for networks and for passwords. "#" begins a comment, at the
// start of a line or after a blank. The reader skips blank lines, and goes on after a mistake.
type accessReader struct {
	file     string
	problems Problems
	line     int
	entries  int
	blank    bool // a line without entry and comment stands above
}

func (r *accessReader) report(s Severity, col int, hint, format string, args ...any) {
	if len(r.problems) == maxErrors {
		r.problems = append(r.problems, Problem{File: r.file, Severity: Error, Text: fmt.Sprintf("too many problems; only the first %d are shown", maxErrors), Hint: "check that this is the right file; then correct these errors first"})
	}
	if len(r.problems) > maxErrors {
		return
	}
	r.problems = append(r.problems, Problem{
		File: r.file, Line: r.line, Col: col, Severity: s, Text: printable(fmt.Sprintf(format, args...)), Hint: printable(hint),
	})
}

// each calls entry with the contents of every line, without blanks and comments, and with the column where they begin.
func (r *accessReader) each(data []byte, entry func(text string, col int)) {
	data, r.problems = textOf(r.file, data, "the right file")
	for line := range bytes.Lines(data) {
		r.line++
		s := strings.TrimRight(string(line), " \t\r\n")
		for i := range len(s) {
			if s[i] == '#' && (i == 0 || s[i-1] == ' ' || s[i-1] == '\t') {
				s = strings.TrimRight(s[:i], " \t")
				break
			}
		}
		start := len(s) - len(strings.TrimLeft(s, " \t"))
		if start == len(s) {
			r.blank = r.blank || len(bytes.TrimSpace(line)) == 0
			continue
		}
		if r.entries++; r.entries > maxAccessEntries {
			r.report(Error, start+1, "combine adjacent networks, or spread the users over several daemons", "more than %d entries", maxAccessEntries)
			return
		}
		entry(s[start:], utf8.RuneCountInString(s[:start])+1)
	}
}

// parseNetworks reads a file for the method IP (docs/security.md). Each line has a network, an address, or the word
// unix or local. Text behind an address means nothing, as in Spread. A line that is no host for Spread is an error. To
// guess its meaning could admit clients that Spread refuses.
func parseNetworks(file string, data []byte) (access.Networks, Problems) {
	r := &networksReader{accessReader: accessReader{file: file}}
	r.each(data, r.entry)
	if len(r.list) == 0 && r.problems.Errors() == 0 {
		r.line = max(r.line, 1)
		r.report(Warning, 1, networkHint, "the file lists no address, so the method IP refuses every client")
	}
	for _, note := range []struct {
		lines      []int
		severity   Severity
		text, hint string
	}{
		{r.comments, Notice, "Evensong ignores text after an address", "write # before the comment"},
		{r.belowBlank, Warning, "the Spread toolkit ignores lines below a blank line, but Evensong reads this line", "remove the blank line, or remove the lines after it whose networks must not connect"},
	} {
		if len(note.lines) == 0 {
			continue
		}
		r.line = note.lines[0]
		r.report(note.severity, 1, note.hint, "%s%s", note.text, alsoIn(len(note.lines)-1))
	}
	return r.list, r.problems.sorted()
}

const networkHint = "write an address, a network such as 10.0.0.0/8 or fd00::/8, local, or unix, one per line"

// networksReader collects what parseNetworks returns.
type networksReader struct {
	accessReader
	list       access.Networks
	comments   []int // lines with text behind the address
	belowBlank []int // lines below a blank one
}

// entry reads one line.
func (r *networksReader) entry(text string, col int) {
	n := strings.IndexAny(text, " \t,;#")
	if n < 0 {
		n = len(text)
	}
	word, behind := text[:n], strings.Trim(text[n:], " \t,;")
	switch {
	case strings.HasPrefix(word, "unix"):
		r.list = append(r.list, access.UnixNetwork)
	case strings.HasPrefix(word, "local"): // localhost, too
		r.list = append(r.list, netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("::1/128"))
	case !r.network(word, behind, col):
		return
	}
	if r.blank {
		r.belowBlank = append(r.belowBlank, r.line)
	}
	if behind == "" || behind[0] == '#' {
		return
	}
	next := strings.FieldsFunc(behind, func(c rune) bool { return strings.ContainsRune(" \t,;", c) })[0]
	if _, _, err := parseNetwork(next); err == nil || next == "unix" || next == "local" {
		r.report(Warning, col, "write each entry on its own line", "the line has several entries; the daemon uses %s and ignores %s", shown(word), shown(next))
		return
	}
	r.comments = append(r.comments, r.line)
}

// network reads an address or a network, and the text behind it on the line. It reports whether the line is correct.
func (r *networksReader) network(word, behind string, col int) bool {
	p, masked, err := parseNetwork(word)
	next, _, _ := strings.Cut(strings.ReplaceAll(behind, "\t", " "), " ")
	_, bits, isNet := strings.Cut(word, "/")
	bad := func(hint, format string, args ...any) bool {
		r.report(Error, col, hint, format, args...)
		return false
	}
	switch mask := cmp.Or(bits, next); {
	case p.Addr().Is4() && p.IsSingleIP() && strings.HasPrefix(next, "/"):
		if textfile.IsForeignComment(next) {
			return bad(commentHint, textfile.OnlyHash)
		}
		return bad("write "+word+next, "the network has a space before the /")
	case maskBits(mask) > 0 && (isNet || err == nil && p.Addr().Is4()):
		addr, _, _ := strings.Cut(word, "/")
		return bad(fmt.Sprintf("write %s/%d", addr, maskBits(mask)), "the prefix length of a network is a number of bits, not %s", mask)
	case err != nil:
		hint := networkHint
		if !strings.ContainsAny(word, ".:/") {
			hint = didYouMean(word, []string{"unix", "local"}, hint)
		}
		return bad(hint, "%v", err)
	case p.Addr().Is4() && p.Bits() == 0:
		return bad("to admit every IPv4 host, write 0.0.0.0/1 and 128.0.0.0/1, each on its own line; to admit none, remove the line",
			"network %s looks like all hosts, but the Spread toolkit admits none", shown(word))
	case masked && p.Addr().Is4():
		addr, _, _ := strings.Cut(word, "/")
		return bad(fmt.Sprintf("write %s for the network, or %s for the host", p, addr), "network %s has host bits set, so the Spread toolkit admits no host", shown(word))
	case masked:
		r.report(Warning, col, "write "+p.String(), "Evensong reads %s as the network %s", shown(word), p)
	}
	r.list = append(r.list, p)
	return true
}

// maskBits returns the number of bits of a mask such as 255.255.255.0, or zero if it is none.
func maskBits(s string) int {
	a, err := netip.ParseAddr(s)
	if err != nil || !a.Is4() {
		return 0
	}
	ones, _ := net.IPMask(a.AsSlice()).Size()
	return ones
}

// parseNetwork reads an address or a network; masked says that bits outside of the network were set.
func parseNetwork(text string) (p netip.Prefix, masked bool, err error) {
	if addr, bits, isNet := strings.Cut(text, "/"); isNet {
		if a, zeros, err := parseAddr(addr); err == nil && zeros {
			addr = a.String()
		}
		if trimmed := strings.TrimLeft(bits, "0"); bits != "" {
			bits = cmp.Or(trimmed, "0")
		}
		p, err := netip.ParsePrefix(addr + "/" + bits)
		switch {
		case err != nil && bits == "":
			return p, false, fmt.Errorf("network %s: the prefix length after the / is missing", shown(text))
		case err != nil:
			if a, aerr := netip.ParseAddr(addr); aerr == nil {
				return p, false, fmt.Errorf("network %s: use a prefix length of 0 to %d", shown(text), a.BitLen())
			}
			return p, false, fmt.Errorf("%s is not a network", shown(text))
		case p.Addr().Is4In6():
			return p, false, fmt.Errorf("network %s: write the address in IPv4 form", shown(text))
		}
		return p.Masked(), p.Masked() != p, nil
	}
	a, _, err := parseAddr(text)
	switch {
	case err != nil:
		return p, false, fmt.Errorf("%s is not an address, a network, unix or local", shown(text))
	case a.Zone() != "":
		return p, false, fmt.Errorf("address %s: remove the zone after the %%", shown(text))
	}
	a = a.Unmap()
	return netip.PrefixFrom(a, a.BitLen()), false, nil
}
