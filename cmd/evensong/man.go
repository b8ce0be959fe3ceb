// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"evensong/internal/cli/manual"
	"evensong/internal/server/config"
)

// newManCommand is "evensong man", for authors of packages.
func newManCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "man DIR",
		Short:   "Write the pages of this manual for the program man",
		Hidden:  true,
		Example: "  evensong man ~/.local/share/man",
		Args:    arguments(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			for name, text := range manPages(cmd.Root()) {
				path := filepath.Join(args[0], "man"+name[len(name)-1:], name)
				if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
					return err
				}
				if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
					return err
				}
			}
			return nil
		},
	}
}

// manPages returns the pages by file name: evensong.1, one for each command, and evensong.conf.5.
func manPages(root *cobra.Command) map[string]string {
	pages := map[string]string{"evensong.conf.5": confPage(root)}
	var walk func(cmd *cobra.Command)
	walk = func(cmd *cobra.Command) {
		pages[manName(cmd)+".1"] = commandPage(cmd)
		for _, c := range cmd.Commands() {
			if c.IsAvailableCommand() || c.Name() == "help" {
				walk(c)
			}
		}
	}
	walk(root)
	return pages
}

// manName is the title of a command's page: evensong-config-check.
func manName(cmd *cobra.Command) string { return strings.ReplaceAll(cmd.CommandPath(), " ", "-") }

// A manPage is a page in the language of man(7).
type manPage struct{ strings.Builder }

// newManPage begins a page. An index of pages shows only text.
func newManPage(root *cobra.Command, name, section, text string) *manPage {
	p := &manPage{}
	fmt.Fprintf(p, ".TH %s %s \"\" %s \"Evensong manual\"\n", roff(strings.ToUpper(name)), section, quoted("evensong "+root.Version))
	fmt.Fprintf(p, ".SH NAME\n%s \\- %s\n", roff(name), roff(text))
	return p
}

func (p *manPage) section(title string) {
	fmt.Fprintf(p, ".SH %s\n", quoted(strings.ToUpper(title)))
}
func (p *manPage) subsection(title string) { fmt.Fprintf(p, ".SS %s\n", quoted(title)) }

// term adds an indented text below a term.
func (p *manPage) term(term, text string) {
	fmt.Fprintf(p, ".TP\n.B %s\n%s\n", quoted(term), roff(text))
}

// text adds paragraphs. Lines that begin with blanks stay as they are.
func (p *manPage) text(text string) {
	verbatim := false
	for line := range strings.SplitSeq(strings.Trim(text, "\n"), "\n") {
		switch indented := strings.HasPrefix(line, " "); {
		case line == "":
			if !verbatim {
				p.WriteString(".PP\n")
				continue
			}
		case indented && !verbatim:
			p.WriteString(".PP\n.nf\n")
			verbatim = true
		case !indented && verbatim:
			p.WriteString(".fi\n.PP\n")
			verbatim = false
		}
		p.WriteString(roff(line) + "\n")
	}
	if verbatim {
		p.WriteString(".fi\n")
	}
}

// commandPage returns the page of a command, with the texts of its help.
func commandPage(cmd *cobra.Command) string {
	p := newManPage(cmd.Root(), manName(cmd), "1", initialLower(cmd.Short))
	p.section("Synopsis")
	if cmd.HasParent() {
		p.text(cmd.UseLine())
	} else {
		p.text(cmd.CommandPath() + " COMMAND [flags]")
	}
	p.section("Description")
	p.text(cmp.Or(cmd.Long, cmd.Short+"."))
	var related []string
	if cmd.HasParent() {
		related = append(related, manName(cmd.Parent())+"(1)")
	}
	if cmd.HasAvailableSubCommands() {
		p.section("Commands")
		for _, c := range cmd.Commands() {
			if c.IsAvailableCommand() || c.Name() == "help" {
				p.term(c.Name(), c.Short+".")
				related = append(related, manName(c)+"(1)")
			}
		}
	}
	p.flags(cmd)
	if cmd.Example != "" {
		p.section("Examples")
		p.text(cmd.Example)
	}
	if !cmd.HasParent() {
		p.section("Manual")
		p.text(fmt.Sprintf("\"%s help TOPIC\" shows a page of the manual:", cmd.CommandPath()))
		for _, t := range manual.Topics() {
			p.term(t.Name, t.Title)
		}
	}
	if cmd.Flags().Lookup("cluster") != nil || !cmd.HasParent() {
		related = append(related, "evensong.conf(5)")
	}
	p.section("See also")
	p.text(strings.Join(related, ", "))
	return p.String()
}

// flags adds the flags of a command in the groups of its help.
func (p *manPage) flags(cmd *cobra.Command) {
	cmd.InitDefaultHelpFlag()
	sections, inServe := flagSections(cmd)
	for i, s := range sections {
		if i == 0 {
			p.section(s.title)
		} else {
			p.subsection(s.title)
		}
		for _, f := range s.flags {
			row := flagRow(f)
			p.term(strings.TrimSpace(row[0]), row[1]+".")
		}
	}
	if inServe {
		p.WriteString(".PP\n")
		p.text("The command also accepts all flags of evensong-serve(1).")
	}
}

// confPage returns the page about the file of a daemon, with the texts of the reference of all settings.
func confPage(root *cobra.Command) string {
	p := newManPage(root, "evensong.conf", "5", "configuration file of an Evensong daemon")
	p.section("Description")
	p.text(`A daemon reads one file in the format of spread.conf. Copy the same file to all hosts. This one has two daemons:

    Spread_Segment unicast:4803 {
        alpha  10.0.0.1
        beta   10.0.0.2
    }
    ClusterKeyFile = /etc/evensong/cluster.key

Check a file with "evensong config check FILE" before you start or reload a daemon.

Write one directive per line. Times without a unit are milliseconds. Quote values with spaces or any of = # ! { }. "evensong help configuration" explains segments, and settings that only flags and variables have.`)
	group := ""
	for _, s := range config.Settings() {
		if s.Directive == "" {
			continue
		}
		if s.Group != group {
			p.section(s.Group)
			group = s.Group
		}
		text := s.Effect
		if s.Default != "" {
			text += "\n.br\nDefault: " + s.Default + "."
		}
		if s.Change != "" {
			text += "\n.br\nA change takes a " + s.Change + "."
		}
		if s.Flag != "" {
			text += "\n.br\nFlag: --" + s.Flag + "."
		}
		p.term(s.Directive, text)
	}
	p.section("Files")
	p.text("Without -c and EVENSONG_CONFIG, a daemon reads the first of these that exists:")
	p.text("  " + strings.Join(config.SearchPath, "\n  "))
	p.section("See also")
	p.text("evensong-serve(1), evensong-config(1)")
	return p.String()
}

// roff escapes a text. A line that begins with .br stays a request.
func roff(text string) string {
	lines := strings.Split(strings.NewReplacer(`\`, `\e`, "-", `\-`, "×", `\(mu`).Replace(text), "\n")
	for i, line := range lines {
		if line != ".br" && (strings.HasPrefix(line, ".") || strings.HasPrefix(line, "'")) {
			lines[i] = `\&` + line
		}
	}
	return strings.Join(lines, "\n")
}

// quoted is a text as one argument of a request.
func quoted(text string) string { return `"` + strings.ReplaceAll(roff(text), `"`, `\(dq`) + `"` }

// initialLower returns a sentence for the place after the name of a page.
func initialLower(text string) string {
	return strings.ToLower(text[:1]) + text[1:]
}
