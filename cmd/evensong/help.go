// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"evensong/internal/cli/manual"
	"evensong/internal/server/config"
)

// newHelpCommand is "evensong help".
func newHelpCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "help [COMMAND | TOPIC]",
		Short: "Show the help of a command, or a page of the manual",
		Long: `Show the help of a command, or a page of the manual. Without an argument, list the commands and the
topics. The topic "index" describes all pages. They are in Markdown, and the target of a link, such as limits.md, is
a topic, too.

On a terminal, a long page opens in $PAGER, or in less if PAGER is not set. PAGER=cat prints it.`,
		Example: `  evensong help
  evensong help troubleshooting
  evensong help monitor partition`,
		ValidArgsFunction: completeHelp,
		RunE:              runHelp,
	}
}

func runHelp(cmd *cobra.Command, args []string) error {
	about := cmd.Root()
	for i, word := range args {
		next, rest, err := about.Find([]string{word})
		if err == nil && len(rest) == 0 {
			about = next
			continue
		}
		if i > 0 {
			return usage(fmt.Errorf("%w\nTry \"%s --help\"", knownCommand(about, []string{word}), about.CommandPath()))
		}
		name := cmp.Or(manual.TopicOf(word), strings.ToLower(word))
		topics := manual.Topics()
		at := slices.IndexFunc(topics, func(t manual.Topic) bool { return t.Name == name })
		switch {
		case at < 0:
			return usage(fmt.Errorf("there is no command or topic %q%s\nTry \"%s help\"", word, didYouMean(nearTopics(about, word, topics)), about.CommandPath()))
		case len(args) > 1:
			return usage(fmt.Errorf("%q is a topic; use it without a command, as in \"%s help %s\"\nTry \"%[2]s help\"", word, about.CommandPath(), name))
		}
		return show(cmd.OutOrStdout(), topics[at])
	}
	about.InitDefaultHelpFlag()
	about.InitDefaultVersionFlag()
	return about.Help()
}

// nearTopics returns the commands that a user probably meant and the topics that explain the word, or else the topics
// with a similar name.
func nearTopics(root *cobra.Command, word string, topics []manual.Topic) (near []string) {
	near = append(nearCommands(root, word), manual.Lookup(word)...)
	if len(near) > 0 {
		return near
	}
	var names []string
	for _, t := range topics {
		names = append(names, t.Name)
		if len(word) > 2 && strings.Contains(t.Name, strings.ToLower(word)) {
			near = append(near, t.Name)
		}
	}
	if best := config.Suggest(word, names); len(near) == 0 && best != "" {
		near = []string{best}
	}
	return near
}

// completeHelp completes commands with their subcommands, and topics.
func completeHelp(cmd *cobra.Command, args []string, _ string) (names []string, _ cobra.ShellCompDirective) {
	if about, rest, err := cmd.Root().Find(args); err == nil && len(rest) == 0 {
		for _, c := range about.Commands() {
			if c.IsAvailableCommand() {
				names = append(names, cobra.CompletionWithDesc(c.Name(), c.Short))
			}
		}
	}
	if len(args) == 0 {
		for _, t := range manual.Topics() {
			names = append(names, cobra.CompletionWithDesc(t.Name, t.Title))
		}
	}
	return names, cobra.ShellCompDirectiveNoFileComp
}

// show prints a page of the manual. On a terminal that is lower than the page, the user's pager shows it.
func show(w io.Writer, t manual.Topic) error {
	if _, rows := terminalSize(w); rows > 0 && strings.Count(t.Text, "\n") >= rows {
		if pager := pagerCommand(); pager != nil {
			pager.Stdin, pager.Stdout, pager.Stderr = strings.NewReader(t.Text), w, os.Stderr
			if pager.Start() == nil {
				signal.Ignore(os.Interrupt) // Ctrl-C is a command of the pager
				defer signal.Reset(os.Interrupt)
				_ = pager.Wait() // its status says how the reader left it
				return nil
			}
		}
	}
	_, err := io.WriteString(w, t.Text)
	return err
}

// pagerCommand is the program that shows long texts: $PAGER, or less if PAGER is not set. It is nil if there is none.
func pagerCommand() *exec.Cmd {
	words := []string{"less"}
	if p, ok := os.LookupEnv("PAGER"); ok {
		words = strings.Fields(p)
	}
	if len(words) == 0 {
		return nil
	}
	path, err := exec.LookPath(words[0])
	if err != nil {
		return nil
	}
	return exec.Command(path, words[1:]...)
}

const (
	unknownColumns = 80  // width of text that no terminal limits
	mostColumns    = 120 // longer lines are hard to read
)

// terminalSize is the width for text that is written to w, and the height of the terminal; 0 if w is not a terminal.
func terminalSize(w io.Writer) (columns, rows int) {
	if f, ok := fileOf(w); ok {
		if columns, rows, err := term.GetSize(int(f.Fd())); err == nil && columns > 0 {
			return min(columns, mostColumns), rows
		}
	}
	return unknownColumns, 0
}
