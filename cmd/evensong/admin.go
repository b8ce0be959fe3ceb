// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"evensong/internal/admin"
	"evensong/internal/cli/monitor"
)

// These variables replace --admin, --admin-token-file and --runtime-dir. The last one also applies to daemons.
const (
	envRuntimeDir = admin.EnvDir
	envAdmin      = "EVENSONG_ADMIN"
	envAdminToken = "EVENSONG_ADMIN_TOKEN_FILE"
)

// adminFlags are the common flags of the commands that use the admin API.
type adminFlags struct {
	reach  monitor.Reach
	output string
}

const reachHelp = `Without --admin, the command asks the daemons whose admin sockets are in the runtime directory. The variables
` + envAdmin + `, ` + envAdminToken + ` and ` + envRuntimeDir + ` set --admin, --admin-token-file and --runtime-dir.`

func (f *adminFlags) bind(cmd *cobra.Command) {
	fs := cmd.Flags()
	fs.StringSliceVar(&f.reach.Admin, "admin", nil, "`DAEMON` to ask: its name, the path of its admin socket, or HOST:PORT; repeatable")
	fs.StringVar(&f.reach.Dir, "runtime-dir", "", "`DIR` with the admin sockets (default: the same as for evensong serve --runtime-dir)")
	fs.StringVar(&f.reach.TokenFile, "admin-token-file", "", "`FILE` with the token for HOST:PORT, unreadable by other users")
	fs.BoolVar(&f.reach.TLS, "admin-tls", false, "use TLS for HOST:PORT")
	fs.StringVar(&f.reach.CAFile, "admin-ca", "", "`FILE` (PEM) with the certificate authorities to trust")
	fs.DurationVar(&f.reach.Timeout, "timeout", 5*time.Second, "time out a request to a daemon after this `DURATION`")
	_ = cmd.RegisterFlagCompletionFunc("admin", completeDaemons)
	completeNoFiles(cmd, "timeout")
	_ = cmd.MarkFlagDirname("runtime-dir")
}

func (f *adminFlags) bindOutput(cmd *cobra.Command) { bindOutput(cmd, &f.output) }

func (f *adminFlags) bindAll(cmd *cobra.Command, what string) {
	cmd.Flags().BoolVar(&f.reach.All, "all", false, what)
}

// ready adds the environment to the flags.
func (f *adminFlags) ready(cmd *cobra.Command) {
	adminFromEnv(&f.reach, cmd.Flags().Changed("admin"), cmd.Flags().Changed("admin-token-file"))
	format, _ := cmd.Flags().GetString("output") // some commands have this flag outside f, or not at all
	f.reach.LongNames = format != "json" && isTerminal(cmd.OutOrStdout())
}

// adminRun is the logic of a command that uses the admin API.
type adminRun func(ctx context.Context, cmd *cobra.Command, args []string) error

// run returns the RunE of a command, which calls do when the flags are ready.
func (f *adminFlags) run(do adminRun) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		f.ready(cmd)
		return do(cmd.Context(), cmd, args)
	}
}

// adminFromEnv uses the environment for missing flags.
func adminFromEnv(r *monitor.Reach, admin, token bool) {
	if v := os.Getenv(envAdmin); v != "" && !admin {
		r.Admin = strings.Split(v, ",")
	}
	r.Dir = cmp.Or(r.Dir, os.Getenv(envRuntimeDir))
	if v, ok := os.LookupEnv(envAdminToken); ok && !token {
		r.TokenFile = v
	}
}

func (f *adminFlags) out() monitor.Output { return monitor.Output{JSON: f.output == "json"} }

// completeDaemons returns the running daemons of this host.
func completeDaemons(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
	dir, _ := cmd.Flags().GetString("runtime-dir")
	ctx, cancel := context.WithTimeout(context.Background(), completionPatience)
	defer cancel()
	return monitor.Choices(ctx, admin.Dir(cmp.Or(dir, os.Getenv(envRuntimeDir)))), cobra.ShellCompDirectiveNoFileComp
}

// live returns the names of groups, or of daemons, that a running daemon knows. It gives up soon, because a slow
// completion does not help.
func (f *adminFlags) live(cmd *cobra.Command, groups bool) []string {
	f.ready(cmd)
	f.reach.Timeout = time.Second
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	return harmless(monitor.Names(ctx, f.reach, groups))
}

// complete completes a first argument with the names of groups, or of daemons.
func (f *adminFlags) complete(groups bool) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return f.live(cmd, groups), cobra.ShellCompDirectiveNoFileComp
	}
}
