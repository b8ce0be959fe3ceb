// SPDX-License-Identifier: Apache-2.0

package main

import (
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"evensong/internal/cli/manual"
	"evensong/internal/server/config"
)

// TestHelpTopics: each page of the manual is listed, completed and shown.
func TestHelpTopics(t *testing.T) {
	_, list, _ := evensong("help")
	_, completed, _ := evensong("__complete", "help", "")
	for _, topic := range manual.Topics() {
		if topic.Title == "" {
			t.Errorf("page %s has no title", topic.Name)
		}
		if !slices.Contains(strings.Fields(list), topic.Name) || !strings.Contains(completed, topic.Name+"\t") {
			t.Errorf("topic %s is not in the list or not completed", topic.Name)
		}
		code, page, stderr := evensong("help", topic.Name)
		if code != 0 || stderr != "" || !strings.HasPrefix(page, topic.Title+"\n") {
			t.Errorf("help %s: %d %s%.80s", topic.Name, code, stderr, page)
		}
	}
}

// TestTopicsAndCommands: no page of the manual is hidden by a command of its name.
func TestTopicsAndCommands(t *testing.T) {
	for _, topic := range manual.Topics() {
		if c, rest, err := newRootCommand().Find([]string{topic.Name}); err == nil && len(rest) == 0 {
			t.Errorf("%s is a page and a command: %s", topic.Name, c.CommandPath())
		}
	}
}

// TestHelpFits: the help of each command has examples, and fits 80 columns.
func TestHelpFits(t *testing.T) {
	var walk func(cmd *cobra.Command)
	walk = func(cmd *cobra.Command) {
		if cmd.Hidden {
			return
		}
		if cmd.Example == "" {
			t.Errorf("%s has no examples", cmd.CommandPath())
		}
		_, help, _ := evensong(append(strings.Fields(cmd.CommandPath())[1:], "--help")...)
		for line := range strings.Lines(help) {
			if n := utf8.RuneCountInString(strings.TrimSuffix(line, "\n")); n > unknownColumns {
				t.Errorf("%s --help: %d columns: %s", cmd.CommandPath(), n, line)
			}
		}
		for _, c := range cmd.Commands() {
			walk(c)
		}
	}
	walk(newRootCommand())
}

// TestDaemonFlagGroups: each setting of a daemon has its place in the help.
func TestDaemonFlagGroups(t *testing.T) {
	var flags []string
	for _, g := range daemonFlagGroups {
		flags = append(flags, g.flags...)
	}
	var options []string
	for _, s := range config.Settings() {
		if s.Flag != "" {
			options = append(options, s.Flag)
		}
	}
	slices.Sort(flags)
	slices.Sort(options)
	if !slices.Equal(flags, options) {
		t.Errorf("flags in groups:\n%v\nsettings:\n%v", flags, options)
	}
}
