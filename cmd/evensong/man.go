// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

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
	pages := map[string]string{"evensong.conf.5": manPage(root, "evensong.conf", 5,
		"Configuration file of an Evensong daemon", confPage())}
	var walk func(cmd *cobra.Command)
	walk = func(cmd *cobra.Command) {
		name := strings.ReplaceAll(cmd.CommandPath(), " ", "-")
		cmd.InitDefaultHelpFlag()
		pages[name+".1"] = manPage(root, name, 1, cmd.Short, helpText(cmd, unknownColumns))
		for _, c := range cmd.Commands() {
			if c.IsAvailableCommand() || c.Name() == "help" {
				walk(c)
			}
		}
	}
	walk(root)
	return pages
}

// roff escapes a text, so that no line is taken for a request.
var roff = strings.NewReplacer(`\`, `\e`, "-", `\-`, "×", `\(mu`, "\n.", "\n\\&.", "\n'", "\n\\&'")

// manPage returns a page in the language of man(7), which shows a text as it is. The generator of cobra would lose the
// groups of flags and the names of their values.
func manPage(root *cobra.Command, name string, section int, summary, text string) string {
	return fmt.Sprintf(`.TH %s %d "" "evensong %s" "Evensong manual"
.SH NAME
%s \- %s
.SH DESCRIPTION
.in 0
.nf%s.fi
.SH "SEE ALSO"
evensong(1), evensong\-serve(1), evensong.conf(5)
`, roff.Replace(strings.ToUpper(name)), section, roff.Replace(root.Version), roff.Replace(name), roff.Replace(summary),
		roff.Replace("\n"+text))
}

// confPage returns the text about the file of a daemon, with the reference of all settings.
func confPage() string {
	var b strings.Builder
	b.WriteString(`A daemon reads one file in the format of spread.conf. Copy the same file to all hosts. This one has two
daemons:

    Spread_Segment unicast:4803 {
        alpha  10.0.0.1
        beta   10.0.0.2
    }
    ClusterKeyFile = /etc/evensong/cluster.key

Check a file with "evensong config check FILE" before you start or reload a daemon.

Write one directive per line. Times without a unit are milliseconds. Quote values with spaces or any of = # ! { }.
"evensong help configuration" explains segments, and settings that only flags and variables have.

Without -c and EVENSONG_CONFIG, a daemon reads the first of these files that exists:

    ` + strings.Join(config.SearchPath, "\n    "))
	group := ""
	for _, s := range config.Settings() {
		if s.Directive == "" {
			continue
		}
		if s.Group != group {
			group = s.Group
			fmt.Fprintf(&b, "\n\n%s:", group)
		}
		fmt.Fprintf(&b, "\n\n  %s\n      %s", s.Directive, s.Effect)
		for _, fact := range [][2]string{{"Default: ", s.Default}, {"A change takes a ", s.Change}, {"Flag: --", s.Flag}} {
			if fact[1] != "" {
				fmt.Fprintf(&b, "\n      %s%s.", fact[0], fact[1])
			}
		}
	}
	return reflow(b.String(), unknownColumns)
}
