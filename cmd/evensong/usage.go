// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"evensong/internal/cli/manual"
)

// This file writes the help of commands. Templates of cobra cannot wrap lines or group flags.

// commandGroups lists the commands by task, in the order of the help.
var commandGroups = []struct {
	title    string
	commands []string
}{
	{"Run a daemon", []string{"dev", "serve", "config"}},
	{"Group communication", []string{"join", "sub", "pub", "user"}},
	{"Replicated data", []string{"kv", "data"}},
	{"Locks and leader election", []string{"lock", "elect", "locks"}},
	{"Monitor and operate", strings.Fields("status members groups events explain doctor set drain monitor")},
	{"Measure and test", []string{"bench", "flood", "sim"}},
}

// A flagGroup is a list of flags with one purpose.
type flagGroup struct {
	title string
	flags []string
}

// Flags that several commands share, by purpose. A flag without a group belongs to one command.
var (
	sessionFlagGroups = []flagGroup{
		{"Session with the daemon", strings.Fields("server user random timeout login password tls ca cert key verbose")},
	}
	adminFlagGroups = []flagGroup{
		{"Which daemons to ask", strings.Fields("admin all runtime-dir timeout admin-token-file admin-tls admin-ca")},
	}
	daemonFlagGroups = []flagGroup{
		{"Daemon and cluster", strings.Fields("name cluster peer primary-rule state-dir user group")},
		{"Traffic between daemons", strings.Fields("bind transport advertise cluster-key-file peer-ca " +
			"peer-certificate peer-key peer-name packet-bytes datagram-path")},
		{"Ring", strings.Fields("token-timeout fast-exclusion timer-profile lookup-timeout accelerated-ring window " +
			"personal-window accelerated-window")},
		{"Replicated data", strings.Fields("data-voters join first-voters data-durability data-limit etcd-listen " +
			"etcd-advertise etcd-reads etcd-metrics-listen etcd-progress-interval etcd-token-timeout " +
			"etcd-max-request-bytes etcd-max-txn-ops")},
		{"Addresses for clients", strings.Fields("listen unix-socket unix-mode unix-group runtime-dir")},
		{"Limits for clients", strings.Fields("max-clients client-timeout max-message client-bytes client-hard-bytes all-client-bytes max-session-messages slow-client slow-client-stall slow-client-wait")},
		{"TLS for clients", strings.Fields("tls-certificate tls-key tls-client-ca tls-client-auth tls-required")},
		{"Authentication and access", strings.Fields("required-auth allowed-auth access-ip access-pword access-rules access-policy")},
		{"Operators", strings.Fields("admin-socket admin-listen admin-token-file admin-cert admin-key admin-peer dangerous-monitor")},
		{"Log", strings.Fields("log-file log-level")},
	}
)

// flagGroupsOf returns the groups of shared flags that a command can have.
func flagGroupsOf(cmd *cobra.Command) (groups []flagGroup) {
	if cmd.Flags().Lookup("cluster") != nil {
		return daemonFlagGroups
	}
	if cmd.Flags().Lookup("login") != nil {
		groups = append(groups, sessionFlagGroups...)
	}
	if cmd.Flags().Lookup("admin") != nil {
		groups = append(groups, adminFlagGroups...)
	}
	return groups
}

// writeHelp writes the help of a command, wrapped to the width of the terminal.
func writeHelp(w io.Writer, cmd *cobra.Command) error {
	width, _ := terminalSize(w)
	var b strings.Builder
	about, details, _ := strings.Cut(cmd.Long, "\n\n")
	if about == "" {
		about = cmd.Short + "."
	}
	b.WriteString(reflow(about, width))
	if cmd.HasParent() {
		fmt.Fprintf(&b, "\nUsage: %s\n", cmd.UseLine())
	} else {
		fmt.Fprintf(&b, "\nUsage: %s COMMAND\n", cmd.CommandPath())
	}
	writeCommands(&b, cmd, width)
	if cmd.Example != "" {
		fmt.Fprintf(&b, "\nExamples:\n%s\n", cmd.Example)
	}
	if details != "" {
		b.WriteString("\n" + reflow(details, width))
	}
	writeFlags(&b, cmd, width)
	if !cmd.HasParent() {
		b.WriteString("\nManual pages:\n")
		writeTopics(&b, width)
		fmt.Fprintf(&b, "\n\"%[1]s COMMAND --help\" explains a command.\n\"%[1]s help TOPIC\" shows a manual page.\n", cmd.CommandPath())
	} else if cmd.HasAvailableSubCommands() {
		fmt.Fprintf(&b, "\n\"%s COMMAND --help\" explains a command.\n", cmd.CommandPath())
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// writeTopics lists the pages of the manual by purpose, as its index does.
func writeTopics(b *strings.Builder, width int) {
	rows := [][2]string{{"Contents", manual.Index}}
	longest := 0
	for _, s := range manual.Sections() {
		rows = append(rows, [2]string{s.Title, strings.Join(s.Topics, " ")})
		longest = max(longest, len(s.Title))
	}
	writeRows(b, rows, longest, width)
}

// writeCommands lists the subcommands by task.
func writeCommands(b *strings.Builder, cmd *cobra.Command, width int) {
	var rest [][2]string
	byName := map[string]string{}
	longest := 0
	for _, c := range cmd.Commands() {
		if c.IsAvailableCommand() || c.Name() == "help" {
			byName[c.Name()] = c.Short
			rest = append(rest, [2]string{c.Name(), c.Short})
			longest = max(longest, len(c.Name()))
		}
	}
	if !cmd.HasParent() {
		for _, g := range commandGroups {
			var rows [][2]string
			for _, name := range g.commands {
				rows = append(rows, [2]string{name, byName[name]})
			}
			fmt.Fprintf(b, "\n%s:\n", g.title)
			writeRows(b, rows, longest, width)
			rest = slices.DeleteFunc(rest, func(r [2]string) bool { return slices.Contains(g.commands, r[0]) })
		}
	}
	if len(rest) > 0 {
		title := "Commands"
		if !cmd.HasParent() {
			title = "More"
		}
		fmt.Fprintf(b, "\n%s:\n", title)
		writeRows(b, rest, longest, width)
	}
}

// flagSection is a heading in the help of a command, with its flags.
type flagSection struct {
	title string
	flags []*pflag.Flag
}

// flagSections returns the flags of a command by purpose, its own flags first. inServe is set if the command also
// accepts the flags of "evensong serve", which are left out.
func flagSections(cmd *cobra.Command) (sections []flagSection, inServe bool) {
	groups := flagGroupsOf(cmd)
	rest := map[string]*pflag.Flag{}
	own := flagGroup{title: "Flags"}
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		rest[f.Name] = f
		common := slices.ContainsFunc(groups, func(g flagGroup) bool { return slices.Contains(g.flags, f.Name) })
		if !common && f.Name != "help" {
			own.flags = append(own.flags, f.Name)
		}
	})
	own.flags = append(own.flags, "help")
	if inServe = cmd.Flags().Lookup("cluster") != nil && cmd.Name() != "serve"; inServe {
		groups = nil
	}
	for _, g := range slices.Concat([]flagGroup{own}, groups) {
		s := flagSection{title: g.title}
		for _, name := range g.flags {
			if f := rest[name]; f != nil {
				s.flags = append(s.flags, f)
				delete(rest, name)
			}
		}
		if len(s.flags) > 0 {
			sections = append(sections, s)
		}
	}
	return sections, inServe
}

// writeFlags lists the flags by purpose.
func writeFlags(b *strings.Builder, cmd *cobra.Command, width int) {
	longest := 0
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			longest = max(longest, utf8.RuneCountInString(flagRow(f)[0]))
		}
	})
	sections, inServe := flagSections(cmd)
	for _, s := range sections {
		var rows [][2]string
		for _, f := range s.flags {
			rows = append(rows, flagRow(f))
		}
		fmt.Fprintf(b, "\n%s:\n", s.title)
		writeRows(b, rows, longest, width)
	}
	if inServe {
		fmt.Fprintf(b, "\n%s", reflow("The command also accepts all flags of \"evensong serve\".", width))
	}
}

// flagRow returns the two columns for a flag: its name and value, and its description.
func flagRow(f *pflag.Flag) [2]string {
	value, text := pflag.UnquoteUsage(f)
	text = strings.TrimPrefix(text, value+": ") // it is in the left column already
	left := "    --" + f.Name
	if f.Shorthand != "" {
		left = "-" + f.Shorthand + ", --" + f.Name
	}
	if value != "" {
		left += " " + value
	}
	initial := strings.Trim(f.DefValue, "[]")
	if !slices.Contains([]string{"", "0", "0s", "false"}, initial) && !strings.Contains(text, "(default") {
		if d, err := time.ParseDuration(initial); err == nil {
			initial = shortDuration(d)
		}
		text += " (default: " + initial + ")"
	}
	return [2]string{left, text}
}

// mostLeft is the maximum width of the left column. Longer entries get a line of their own.
const mostLeft = 26

// writeRows writes two columns. longest is the width of the longest entry on the left.
func writeRows(b *strings.Builder, rows [][2]string, longest, width int) {
	left := min(longest, mostLeft)
	indent := strings.Repeat(" ", 2+left+2)
	for _, row := range rows {
		lines := manual.Wrap(row[1], max(width-len(indent), 30))
		if n := utf8.RuneCountInString(row[0]); n > left || len(lines) == 0 {
			fmt.Fprintf(b, "  %s\n", row[0])
		} else {
			fmt.Fprintf(b, "  %s%s%s\n", row[0], strings.Repeat(" ", left-n+2), lines[0])
			lines = lines[1:]
		}
		for _, line := range lines {
			b.WriteString(indent + line + "\n")
		}
	}
}

// reflow wraps the paragraphs of a text. A line that begins with a blank is a row of a list. Its last column is wrapped
// alone.
func reflow(text string, width int) string {
	var b strings.Builder
	var paragraph []string
	flush := func() {
		for _, line := range manual.Wrap(strings.Join(paragraph, " "), width) {
			b.WriteString(line + "\n")
		}
		paragraph = nil
	}
	for line := range strings.SplitSeq(text, "\n") {
		if line != "" && line[0] != ' ' {
			paragraph = append(paragraph, line)
			continue
		}
		flush()
		words := strings.TrimLeft(line, " ")
		indent := len(line) - len(words)
		if at := strings.LastIndex(words, "  "); at >= 0 {
			indent += at + 2
		}
		if utf8.RuneCountInString(line) <= width || indent > width/2 {
			b.WriteString(line + "\n")
			continue
		}
		for i, part := range manual.Wrap(line[indent:], width-indent) {
			if i == 0 {
				part = line[:indent] + part
			} else {
				part = strings.Repeat(" ", indent) + part
			}
			b.WriteString(part + "\n")
		}
	}
	flush()
	return b.String()
}
