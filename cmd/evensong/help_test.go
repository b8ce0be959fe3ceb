// SPDX-License-Identifier: Apache-2.0

package main

import (
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"evensong/internal/cli/manual"
	"evensong/internal/server/config"
)

// TestHelpTopics: each page of the manual is listed, completed and shown. So no command of the same name hides it.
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
		if code != 0 || stderr != "" || !strings.HasPrefix(page, "# "+topic.Title+"\n") {
			t.Errorf("help %s: %d %s%.80s", topic.Name, code, stderr, page)
		}
	}
}

// TestReleasedTopics: the released topics still resolve, because users' notes name them.
func TestReleasedTopics(t *testing.T) {
	const released = `change-a-cluster choose client-c client-go client-python coming-from-etcd coming-from-spread
		commands compatibility concepts configuration containers data-performance data-requests embed
		etcd-api evidence guarantees http-api install keep-data limits memory metrics operate
		performance replicated security state-machines troubleshooting tutorial upgrade`
	for name := range strings.FieldsSeq(released) {
		if code, page, stderr := evensong("help", name); code != 0 || page == "" {
			t.Errorf("help %s: %d %s", name, code, stderr)
		}
	}
}

// TestTermsFindPages: the index leads from each standard term to a page that uses it, and so does "evensong help".
func TestTermsFindPages(t *testing.T) {
	for term, topic := range map[string]string{
		"quorum":            "replication",
		"split brain":       "replication",
		"throughput":        "data-performance",
		"CPU":               "performance",
		"consistency":       "guarantees",
		"deterministic":     "state-machines",
		"idempotent":        "replicated",
		"compare-and-swap":  "replicated",
		"leader election":   "replicated",
		"service discovery": "replicated",
		"availability zone": "zones",
		"Totem":             "concepts",
	} {
		if _, _, hint := evensong("help", term); !strings.Contains(hint, topic) {
			t.Errorf("help %q does not suggest %s: %s", term, topic, hint)
		}
		_, page, _ := evensong("help", topic)
		if !strings.Contains(strings.ToLower(strings.Join(strings.Fields(page), " ")), strings.ToLower(term)) {
			t.Errorf("page %s never says %q", topic, term)
		}
	}
}

// TestHelpFits: the help of each command has examples, and fits 80 columns.
func TestHelpFits(t *testing.T) {
	for _, cmd := range withSubcommands(newRootCommand()) {
		if cmd.Hidden {
			continue
		}
		if !strings.Contains(cmd.Example, strings.Replace(cmd.CommandPath(), "monitor status", "status", 1)) {
			t.Errorf("%s has no examples", cmd.CommandPath())
		}
		_, help, _ := evensong(append(strings.Fields(cmd.CommandPath())[1:], "--help")...)
		for line := range strings.Lines(help) {
			if n := utf8.RuneCountInString(strings.TrimSuffix(line, "\n")); n > unknownColumns {
				t.Errorf("%s --help: %d columns: %s", cmd.CommandPath(), n, line)
			}
		}
	}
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
