// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"evensong/internal/cli"
	"evensong/internal/server/config"
	"evensong/internal/server/setup"
)

// configFlags are the common flags of all config commands and serve.
type configFlags struct {
	path    string
	output  string
	resolve bool
	values  *config.Values
}

// newConfigCommand is "evensong config": commands about a configuration that need no daemon.
func newConfigCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "config",
		Short: "Check and show the configuration of a daemon",
		Long: `Check and show the configuration of a daemon, as "evensong serve" would use it.

"evensong help configuration" explains all settings.`,
		Example: `  evensong config check spread.conf
  evensong config show --origin spread.conf`,
		Args: knownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newConfigCheckCommand(), newConfigShowCommand(), newConfigDiffCommand(), newConfigKeyCommand(),
		newConfigPasswordCommand())
	return cmd
}

func (f *configFlags) bind(cmd *cobra.Command) {
	cmd.Flags().StringVarP(&f.path, "config", "c", "", "configuration `FILE` in the format of spread.conf, or - for standard input (default: the first of "+strings.Join(config.SearchPath, ", ")+")")
	cmd.Flags().BoolVar(&f.resolve, "resolve", false, "look up host names")
	bindOutput(cmd, &f.output)
	f.values = bindSettings(cmd)
	_ = cmd.MarkFlagFilename("config", "conf")
}

func newConfigCheckCommand() *cobra.Command {
	f := &configFlags{}
	cmd := &cobra.Command{
		Use:   "check [FILE]",
		Short: "Report all problems of a configuration",
		Long: `Report all problems of a configuration, each with file, line and remedy, and show its daemons, segments and values.

The command starts nothing. Without --resolve, it looks up no host names.

Exit status: 0 usable, also with warnings, 2 wrong usage, 3 not usable.`,
		Example: `  evensong config check spread.conf
  evensong config check -c /etc/spread.conf --resolve
  evensong config check spread.conf -o json | jq .problems`,
		Args: arguments(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return f.report(cmd, args, config.TextOptions{}, true)
		},
	}
	f.bind(cmd)
	return cmd
}

func newConfigShowCommand() *cobra.Command {
	f := &configFlags{}
	opts := config.TextOptions{}
	cmd := &cobra.Command{
		Use:   "show [FILE]",
		Short: "Show the effective settings, and their origin",
		Example: `  evensong config show --origin spread.conf
  evensong config show -c spread.conf --token-timeout 300ms --origin
  EVENSONG_NAME=alpha evensong config show --all -o json`,
		Args: arguments(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return f.report(cmd, args, opts, false)
		},
	}
	f.bind(cmd)
	cmd.Flags().BoolVar(&opts.Origin, "origin", false, "show where each value comes from")
	cmd.Flags().BoolVar(&opts.All, "all", false, "also show defaults")
	return cmd
}

// take uses the file in the argument.
func (f *configFlags) take(args []string) error {
	if len(args) == 0 {
		return nil
	}
	if f.path != "" && f.path != args[0] {
		return usage(errors.New("set the file only once: as an argument or with -c"))
	}
	f.path = args[0]
	return nil
}

// ownIndex returns the index of this machine's daemon, or -1 if the configuration is for other machines.
func ownIndex(c *config.Config) int {
	self, err := config.Identify(c, c.Local.Name, config.ThisHost)
	if err != nil {
		return -1
	}
	return self.Index
}

// preflight adds the warnings of a start on this machine to those of a configuration.
func preflight(c *config.Config) {
	c.Warnings = slices.Clip(c.Warnings)
	if p, ok := c.Unsealed(); ok {
		c.Warnings = append(c.Warnings, p)
	}
	c.Warnings = append(c.Warnings, unusedOnTCP(c)...)
	c.Warnings = append(c.Warnings, setup.Preflight(c, ownIndex(c))...)
	c.Warnings = append(c.Warnings, setup.Refusals(c)...)
	c.Warnings = append(c.Warnings, c.MisspeltVariables(os.Environ())...)
	c.Warnings = append(c.Warnings, config.EtcdVariables(os.Environ())...)
}

// unusedOnTCP returns notices about the settings that only Transport = udp uses.
func unusedOnTCP(c *config.Config) (out []config.Problem) {
	mode := c.Peering.Mode()
	add := func(setting, hint string) {
		text := setting + " has no effect with Transport = " + mode
		out = append(out, config.Problem{Severity: config.Notice, Text: text, Hint: hint})
	}
	for _, s := range c.Segments {
		if mode != config.TransportUDP && s.Kind != config.Unicast && len(s.Daemons) > 1 {
			add("the address "+s.Addr.Addr().String()+" of a segment",
				"daemons use only its port, and send to each other separately")
		}
	}
	if mode == config.TransportTCP && c.Local.DatagramPath != "" {
		add("DatagramPath", "remove it")
	}
	return out
}

// report reads the configuration, prints its errors and warnings, and fails with status 3 if the configuration is
// invalid. check adds the tests for a start.
func (f *configFlags) report(cmd *cobra.Command, args []string, opts config.TextOptions, check bool) error {
	if err := f.take(args); err != nil {
		return err
	}
	c, err := config.Read(f.path, f.values, os.LookupEnv, os.Hostname)
	if err == nil && f.resolve {
		c, err = resolveConfig(cmd.Context(), c)
	}
	if err == nil {
		err = setup.Check(&c)
	}
	if p, ok := c.WithoutFile(); ok && err == nil && (check || !c.HasPeers()) {
		c.Warnings = append([]config.Problem{p}, c.Warnings...)
	}
	if err == nil && check {
		preflight(&c)
		if slices.ContainsFunc(c.Warnings, func(p config.Problem) bool { return p.Severity == config.Error }) {
			err = config.Problems(c.Warnings)
		}
	}
	report := config.NewReport(&c, err)
	if opts.All && err == nil {
		if err := fillDefaults(report, &c); err != nil {
			return cli.Exit(cli.ExitConfig, err)
		}
	}
	if werr := f.write(cmd.OutOrStdout(), report, opts); werr != nil {
		return werr
	}
	if !report.Valid {
		return cli.Exit(cli.ExitConfig, errors.New("the configuration has errors"))
	}
	return nil
}

// fillDefaults gives report the values that a start on this machine would use for settings that c leaves open.
func fillDefaults(report config.Report, c *config.Config) error {
	inForce, err := setup.InForce(c, ownIndex(c))
	if err != nil {
		return err
	}
	report.FillDefaults(inForce)
	return nil
}

func (f *configFlags) write(w io.Writer, r config.Report, opts config.TextOptions) error {
	if f.output == "json" {
		return r.WriteJSON(w)
	}
	return r.WriteText(w, opts)
}

// resolveTimeout bounds the total time of all look-ups of a command.
const resolveTimeout = 10 * time.Second

func resolveConfig(ctx context.Context, c config.Config) (config.Config, error) {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	return config.Resolve(ctx, c, net.DefaultResolver)
}

func newConfigDiffCommand() *cobra.Command {
	f := &configFlags{}
	cmd := &cobra.Command{
		Use:   "diff FILE FILE",
		Short: "Compare two configurations",
		Long: `Compare two configurations: settings that must be the same on all daemons, and settings that can differ between machines.

For the second kind, the command shows which changes a reload applies and which need a restart. It also compares the files
with access rules, addresses, passwords and keys if this user can read them.

Exit status: 0 equal, 1 different, 3 one of the files is not usable.`,
		Example: `  ssh beta cat /etc/spread.conf | evensong config diff /etc/spread.conf -`,
		Args:    arguments(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			var read [2]config.Config
			for i, path := range args {
				c, err := config.Load(path)
				if err == nil && f.resolve {
					c, err = resolveConfig(cmd.Context(), c)
				}
				if err != nil {
					return cli.Exit(cli.ExitConfig, err)
				}
				read[i] = c
			}
			d := differencesOf(args, &read[0], &read[1])
			if err := d.write(cmd.OutOrStdout(), f.output); err != nil {
				return err
			}
			switch {
			case len(d.Differences) > 0:
				return cli.Exit(cli.ExitFailure, errors.New("the files differ"))
			case len(d.AtOnce)+len(d.AtRestart) > 0:
				return cli.Exit(cli.ExitFailure,
					errors.New("the files differ, but only in settings that can differ between daemons"))
			}
			return nil
		},
	}
	bindOutput(cmd, &f.output)
	cmd.Flags().BoolVar(&f.resolve, "resolve", false, "look up host names")
	return cmd
}

// differences lists the differences between two configurations, in sentences that name the files.
type differences struct {
	Here        string   `json:"here"`
	There       string   `json:"there"`
	Differences []string `json:"differences"` // in settings that must be equal at all daemons
	AtOnce      []string `json:"at_once"`     // changes by a reload, if the second file replaces the first
	AtRestart   []string `json:"at_restart"`
}

func differencesOf(files []string, here, there *config.Config) differences {
	d := differences{Here: files[0], There: files[1], Differences: []string{}, AtOnce: []string{}, AtRestart: []string{}}
	d.Differences = append(d.Differences, config.Diff(config.FactsOf(here, here.Timers.TokenTimeout), config.FactsOf(there, there.Timers.TokenTimeout), [2]string(files))...)
	a, errHere := config.LoadAccess(here)
	b, errThere := config.LoadAccess(there)
	if errHere == nil && errThere == nil {
		here.Access, there.Access = a, b
	}
	k, errHere := config.LoadKeys(here)
	l, errThere := config.LoadKeys(there)
	if errHere == nil && errThere == nil {
		here.Keys, there.Keys = k, l
	}
	for _, c := range config.Changes(here, there, "") {
		switch {
		case c.Key == "daemons": // they are among the differences
		case c.Restart && !slices.Contains(logKeys, c.Key):
			d.AtRestart = append(d.AtRestart, c.Text)
		default:
			d.AtOnce = append(d.AtOnce, c.Text)
		}
	}
	return d
}

func (d *differences) write(w io.Writer, output string) error {
	if output == "json" {
		return cli.WriteJSON(w, d)
	}
	if len(d.Differences)+len(d.AtOnce)+len(d.AtRestart) == 0 {
		_, err := fmt.Fprintf(w, "%s and %s are equivalent\n", d.Here, d.There)
		return err
	}
	var text strings.Builder
	for _, part := range []struct {
		title string
		lines []string
	}{{"must be the same on all daemons:", d.Differences}, {"a reload applies:", d.AtOnce}, {"a restart applies:", d.AtRestart}} {
		if len(part.lines) > 0 {
			fmt.Fprintf(&text, "%s\n  %s\n", part.title, strings.Join(part.lines, "\n  "))
		}
	}
	_, err := io.WriteString(w, text.String())
	return err
}

// bindSettings gives a command the flags of all settings.
func bindSettings(cmd *cobra.Command) *config.Values {
	return config.NewValues(func(value *config.FlagValue, name, usage string) {
		shorthand := ""
		if name == "name" {
			shorthand = "n"
		}
		cmd.Flags().VarP(value, name, shorthand, usage)
	})
}
