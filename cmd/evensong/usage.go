// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"evensong/internal/cli"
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
	_, err := io.WriteString(w, helpText(cmd, width))
	return err
}

func helpText(cmd *cobra.Command, width int) string {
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
	return b.String()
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

// writeFlags lists the flags by purpose, the command's own flags first.
func writeFlags(b *strings.Builder, cmd *cobra.Command, width int) {
	groups := flagGroupsOf(cmd)
	own := flagGroup{title: "Flags"}
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !slices.ContainsFunc(groups, func(g flagGroup) bool { return slices.Contains(g.flags, f.Name) }) {
			own.flags = append(own.flags, f.Name)
		}
	})
	inServe := cmd.Flags().Lookup("cluster") != nil && cmd.Name() != "serve"
	if inServe {
		groups = nil
	}
	var listed []string // a flag can be in two groups
	for _, g := range slices.Concat([]flagGroup{own}, groups) {
		var set pflag.FlagSet
		for _, name := range g.flags {
			if f := cmd.Flags().Lookup(name); f != nil && !slices.Contains(listed, name) {
				set.AddFlag(f)
				listed = append(listed, name)
			}
		}
		if set.HasAvailableFlags() {
			fmt.Fprintf(b, "\n%s:\n%s", g.title, set.FlagUsagesWrapped(width))
		}
	}
	if inServe {
		b.WriteString("\nThe command also accepts all flags of \"evensong serve\".\n")
	}
}

// writeRows writes two columns. left is the width of the first one.
func writeRows(b *strings.Builder, rows [][2]string, left, width int) {
	for _, row := range rows {
		b.WriteString(reflow(fmt.Sprintf("  %-*s  %s", left, row[0], row[1]), width))
	}
}

// reflow wraps the paragraphs of a text. A line that begins with a blank is a row of a list. Its last column is wrapped
// alone.
func reflow(text string, width int) string {
	var b strings.Builder
	var paragraph []string
	flush := func() {
		if paragraph != nil {
			b.WriteString(strings.Join(cli.Wrap(strings.Join(paragraph, " "), width), "\n") + "\n")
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
		parts := cli.Wrap(line[indent:], width-indent)
		b.WriteString(line[:indent] + strings.Join(parts, "\n"+strings.Repeat(" ", indent)) + "\n")
	}
	flush()
	return b.String()
}
