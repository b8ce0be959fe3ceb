// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"evensong/internal/admin/api"
	"evensong/internal/cli/monitor"
)

// newMonitorCommand is "evensong monitor": the operator's console, as subcommands for scripts and as a menu for users.
func newMonitorCommand() *cobra.Command {
	f := &adminFlags{}
	o := monitor.MenuOptions{}
	cmd := &cobra.Command{
		Use:   "monitor",
		Short: "Control daemons: partition, reload, close sessions; a menu",
		Long: `Control running daemons. Without a subcommand, show the menu of spmonitor. If the input is a pipe, each line is a line of
the menu.

` + reachHelp + `

Exit status of the menu: 0. Of the subcommands: 0 success, 1 a daemon failed or did not answer, 2 wrong usage, 5 refused by a
daemon.`,
		Example: `  evensong monitor
  evensong monitor partition a,b/c --lease 5m
  evensong monitor heal
  evensong monitor flow --window 200 --personal-window 50
  evensong monitor terminate --admin c`,
		Args: knownCommand,
		RunE: f.run(func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			return runMenu(ctx, f.reach, o, cmd.InOrStdin(), cmd.OutOrStdout())
		}),
	}
	f.bind(cmd)
	cmd.Flags().DurationVar(&o.Interval, "interval", monitor.DefaultInterval, "in the menu, refresh the status every `DURATION`")
	status := newStatusCommand()
	cmd.AddCommand(status, monitorPartition(), monitorHeal(), monitorFlow(), monitorSessions(), monitorClose(), monitorReload(), monitorTerminate(), monitorMetrics())
	return cmd
}

// runMenu runs the menu, with prompts on a terminal.
func runMenu(ctx context.Context, r monitor.Reach, o monitor.MenuOptions, in io.Reader, out io.Writer) error {
	o.Prompt = isTerminal(in)
	r.All = true
	return monitor.Menu(ctx, r, o, in, out)
}

// action creates a subcommand with the common flags.
func action(f *adminFlags, use, short, more, example string, args cobra.PositionalArgs, run adminRun) *cobra.Command {
	cmd := &cobra.Command{
		Use: use, Short: short, Args: args, Example: example,
		Long: short + ".\n\n" + more + "\n\n" + reachHelp + "\n\nExit status: 0 success, 1 a daemon failed or did not answer, 2 wrong usage, 5 refused by a daemon.",
		RunE: f.run(run),
	}
	f.bind(cmd)
	f.bindOutput(cmd)
	return cmd
}

func monitorPartition() *cobra.Command {
	f := &adminFlags{}
	var lease time.Duration
	var keep bool
	cmd := action(f, "partition COMPONENTS", "Separate daemons for a time, as if the network had failed",
		`a,b/c separates c from a and b. a/b/c separates all three. Daemons that you do not name form one more component.

The partition ends after --lease. The same command again renews it. --keep does that until you stop the command, which ends
the partition. Dangerous: all daemons need DangerousMonitor in their configuration.`,
		"  evensong monitor partition a,b/c\n  evensong monitor partition a/b/c --lease 10m\n  evensong monitor partition a,b/c --keep", componentsArg,
		func(_ context.Context, cmd *cobra.Command, args []string) error {
			c, err := monitor.ParseComponents(args[0])
			if err != nil {
				return err
			}
			ctx, stop := interruptible(cmd)
			defer stop()
			return monitor.Partition(ctx, f.reach, f.out(), c, lease, keep, cmd.OutOrStdout())
		})
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return monitor.CompleteComponents(typed, f.live(cmd, false)), cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
	}
	cmd.Flags().DurationVar(&lease, "lease", api.DefaultLease, "`DURATION` of the partition")
	cmd.Flags().BoolVar(&keep, "keep", false, "renew the partition until you stop this command")
	toldToAll(cmd)
	return cmd
}

// componentsArg requires the components of a partition.
func componentsArg(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return fmt.Errorf("%w; a,b/c separates c from a and b, a/b/c separates all three", arguments(1, 1)(cmd, args))
	}
	return arguments(1, 1)(cmd, args)
}

// toldToAll adds the --all of other commands to one that always implies it.
func toldToAll(cmd *cobra.Command) {
	cmd.Flags().Bool("all", false, "ignored: the command always asks all reachable daemons")
}

func monitorHeal() *cobra.Command {
	f := &adminFlags{}
	cmd := action(f, "heal", "End a partition", "All daemons need the setting DangerousMonitor.",
		"  evensong monitor heal", arguments(0, 0), func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			return monitor.Heal(ctx, f.reach, f.out(), cmd.OutOrStdout())
		})
	toldToAll(cmd)
	return cmd
}

func monitorFlow() *cobra.Command {
	f := &adminFlags{}
	var window, personal, accelerated int
	cmd := action(f, "flow", "Change the flow control windows of running daemons",
		`Without flags, show the current values. Windows should be the same on all daemons. A restart restores the
configured values.

Dangerous: the daemons need DangerousMonitor in their configuration.`,
		"  evensong monitor flow --all\n  evensong monitor flow --window 200 --personal-window 50 --all", arguments(0, 0),
		func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			var s api.Settings
			for _, x := range []struct {
				flag  string
				value *int
				to    **int
			}{{"window", &window, &s.Window}, {"personal-window", &personal, &s.PersonalWindow}, {"accelerated-window", &accelerated, &s.AcceleratedWindow}} {
				if !cmd.Flags().Changed(x.flag) {
					continue
				}
				if *x.value < 1 {
					return usage(fmt.Errorf("--%s %d: use a positive number of packets", x.flag, *x.value))
				}
				*x.to = x.value
			}
			return monitor.Set(ctx, f.reach, f.out(), s, cmd.OutOrStdout())
		})
	cmd.Flags().IntVar(&window, "window", 0, "maximum number of `PACKETS` that all daemons together send in a token round")
	cmd.Flags().IntVar(&personal, "personal-window", 0, "maximum number of `PACKETS` that one daemon sends in a token round")
	cmd.Flags().IntVar(&accelerated, "accelerated-window", 0, "maximum number of `PACKETS` that one daemon sends after passing the token on")
	useCustomBounds(cmd, "window", "personal-window", "accelerated-window")
	f.bindAll(cmd, "ask all reachable daemons")
	return cmd
}

func monitorSessions() *cobra.Command {
	f := &adminFlags{}
	return action(f, "sessions", "List the clients of a daemon, with queues and traffic", "UP is the time since the client connected. MOST is the largest queue size since then, in bytes.",
		"  evensong monitor sessions --admin a", arguments(0, 0), func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			return monitor.Sessions(ctx, f.reach, f.out(), cmd.OutOrStdout())
		})
}

func monitorClose() *cobra.Command {
	f := &adminFlags{}
	return action(f, "close ID", "Close the session of a client", "\"evensong monitor sessions\" lists the IDs. The daemon needs the setting DangerousMonitor.",
		"  evensong monitor close 17 --admin a", arguments(1, 1), func(ctx context.Context, cmd *cobra.Command, args []string) error {
			id, err := strconv.ParseUint(args[0], 10, 64)
			if err != nil {
				return usage(fmt.Errorf("%q is not a session ID; \"evensong monitor sessions\" lists the IDs", args[0]))
			}
			return monitor.CloseSession(ctx, f.reach, f.out(), id, cmd.OutOrStdout())
		})
}

func monitorReload() *cobra.Command {
	f := &adminFlags{}
	cmd := action(f, "reload", "Make daemons read their configuration again", "SIGHUP does the same. Over TCP, the daemon needs the setting DangerousMonitor.",
		"  evensong monitor reload --all", arguments(0, 0), func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			return monitor.Reload(ctx, f.reach, f.out(), cmd.OutOrStdout())
		})
	f.bindAll(cmd, "ask all reachable daemons")
	return cmd
}

func monitorTerminate() *cobra.Command {
	f := &adminFlags{}
	cmd := action(f, "terminate", "Stop daemons immediately, without a graceful shutdown",
		`The daemon exits with status 1. To stop a daemon gracefully, use "evensong drain". The daemon needs the setting
DangerousMonitor.`,
		"  evensong monitor terminate --admin c", arguments(0, 0), func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			return monitor.Terminate(ctx, f.reach, f.out(), cmd.OutOrStdout())
		})
	f.bindAll(cmd, "ask all reachable daemons")
	return cmd
}

func monitorMetrics() *cobra.Command {
	f := &adminFlags{}
	cmd := &cobra.Command{
		Use:   "metrics",
		Short: "Print the metrics of all daemons for Prometheus",
		Long: `Print the metrics of all daemons of the cluster, in the text format of Prometheus. The label "daemon" tells them apart.
"evensong help metrics" explains them.

` + reachHelp + `

Exit status: 0 all daemons answered, 1 a daemon did not answer, 2 wrong usage, 5 refused by the daemon.`,
		Example: "  evensong monitor metrics\n  evensong monitor metrics | grep evensong_ready",
		Args:    arguments(0, 0),
		RunE: f.run(func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			return monitor.Metrics(ctx, f.reach, cmd.OutOrStdout())
		}),
	}
	f.bind(cmd)
	return cmd
}
