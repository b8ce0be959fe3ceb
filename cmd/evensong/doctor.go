// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"os"

	"github.com/spf13/cobra"

	"evensong/internal/cli"
	"evensong/internal/cli/doctor"
	"evensong/internal/server/config"
)

// newDoctorCommand is "evensong doctor".
func newDoctorCommand() *cobra.Command {
	f := &adminFlags{}
	var path, name string
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "Test the network between the daemons, and their data",
		Long: `Test the network between the daemons. Each daemon sends a few small datagrams to each other one. The table shows delay,
loss, and the largest IP packet that arrives (the path MTU). Below it, the command says what is wrong and how to repair
it. If there are voters, it also checks the replicated data, and the stores of disk machines.

With Transport = tcp, the datagrams use the daemons' connections, and there is no packet size. The command then says why
a connection fails, for example because of a certificate.

It takes two seconds, or up to six if pings are lost, for each 16 daemons.
Run it on the host of an unreachable daemon, too.

With -c, the command tests from this host before its daemon starts, with the daemon's address and port. With
Transport = tcp, it only connects to the other daemons, with the file's mutual TLS.

` + reachHelp + `

Exit status: 0 all daemons reach each other, 1 some do not, or no daemon answers, 2 wrong usage, 3 the configuration
cannot be used, 5 refused by a daemon. The status is also 1 if the replicated data waits, is damaged, has lost updates
or has an unfinished import, and if a renewed peer certificate comes from an unknown authority.`,
		Example:           "  evensong doctor\n  evensong doctor -c /etc/spread.conf",
		Args:              arguments(0, 0),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: f.run(func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			var found []doctor.Daemon
			var err error
			if path == "" {
				found, err = doctor.Running(ctx, f.reach)
			} else {
				found, err = beforeStart(ctx, path, name)
			}
			if err != nil {
				return err
			}
			format := doctor.Text
			if f.output == "json" {
				format = doctor.JSON
			} else if isTerminal(cmd.OutOrStdout()) {
				format = doctor.Summary
			}
			return doctor.Write(cmd.OutOrStdout(), found, format)
		}),
	}
	f.bind(cmd)
	f.bindOutput(cmd)
	cmd.Flags().StringVarP(&path, "config", "c", "", "test from this host, as the daemon that `FILE` lists for it")
	cmd.Flags().StringVar(&name, "name", "", "with -c: `NAME` of the daemon on this host (default: by host name or address)")
	return cmd
}

// beforeStart tests from this host as the daemon that a file lists for it.
func beforeStart(ctx context.Context, path, name string) ([]doctor.Daemon, error) {
	c, err := config.Read(path, nil, os.LookupEnv, os.Hostname)
	if err == nil {
		c, err = resolveConfig(ctx, c)
	}
	if err != nil {
		return nil, cli.Exit(cli.ExitConfig, err)
	}
	self, err := config.Identify(&c, cmp.Or(name, c.Local.Name), config.ThisHost)
	if err != nil {
		return nil, cli.Exit(cli.ExitConfig, err)
	}
	return doctor.Before(ctx, &c, self.Index)
}
