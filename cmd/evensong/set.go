// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"evensong/internal/admin/api"
	"evensong/internal/cli/monitor"
)

// settings are the names of the settings in "evensong set".
var settings = []string{"window", "personal-window", "accelerated-window", "log-level"}

// newSetCommand is "evensong set".
func newSetCommand() *cobra.Command {
	f := &adminFlags{}
	cmd := &cobra.Command{
		Use:   "set [NAME=VALUE]...",
		Short: "Change windows or the log level of running daemons",
		Long: `Change settings of running daemons. Without arguments, show the current values.

Settings:
  window=PACKETS              maximum of packets of all daemons in a token round
  personal-window=PACKETS     maximum of packets of one daemon in a token round
  accelerated-window=PACKETS  maximum of packets that one daemon sends after the token
  log-level=LEVEL             debug, info, warn or error

Windows should be the same on all daemons, and the daemons need the setting DangerousMonitor. If you set one, the daemon stops
tuning all three. The others get their configured values, or else 160, 40 and 20.

A restart restores the configured values, and so does a reload that changes a setting.

` + reachHelp + `

Exit status: 0 success, 1 a daemon failed or did not answer, 2 wrong usage, 5 refused by a daemon.`,
		Example: "  evensong set\n  evensong set log-level=debug --admin a\n  evensong set window=200 personal-window=50 --all",
		ValidArgsFunction: func(_ *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
			var out []string
			if name, _, ok := strings.Cut(typed, "="); ok {
				if name == "log-level" {
					out = []string{"log-level=debug", "log-level=info", "log-level=warn", "log-level=error"}
				}
				return out, cobra.ShellCompDirectiveNoFileComp
			}
			for _, s := range settings {
				out = append(out, s+"=")
			}
			return out, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
		},
		RunE: f.run(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			s, err := parseSettings(args)
			if err != nil {
				return usage(err)
			}
			return monitor.Set(ctx, f.reach, f.out(), s, cmd.OutOrStdout())
		}),
	}
	f.bind(cmd)
	f.bindOutput(cmd)
	f.bindAll(cmd, "ask all reachable daemons")
	return cmd
}

func parseSettings(args []string) (s api.Settings, err error) {
	for _, a := range args {
		name, value, ok := strings.Cut(a, "=")
		if !ok {
			return s, fmt.Errorf("%q is not NAME=VALUE", a)
		}
		var window **int
		switch name {
		case "window":
			window = &s.Window
		case "personal-window":
			window = &s.PersonalWindow
		case "accelerated-window":
			window = &s.AcceleratedWindow
		case "log-level":
			s.LogLevel = value
			continue
		default:
			return s, fmt.Errorf("unknown setting %q; use %s", name, strings.Join(settings, ", "))
		}
		n, err := strconv.Atoi(value)
		if err != nil || n < 1 {
			return s, fmt.Errorf("%s=%s: use a positive number of packets", name, value)
		}
		*window = &n
	}
	return s, nil
}
