// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os/signal"
	"slices"

	"github.com/spf13/cobra"

	"evensong/client"
	"evensong/internal/cli"
	"evensong/internal/cli/user"
)

// newUserCommand is "evensong user".
func newUserCommand() *cobra.Command {
	var o cli.Options
	var session *sessionFlags
	var flush bool
	cmd := &cobra.Command{
		Use:   "user",
		Short: "Test a daemon by hand, with the menu of spuser",
		Long: `Join groups, send messages and watch views by hand, on a daemon of Evensong or of the Spread toolkit.

Type one command per line:

` + user.Help() + `

With --flush, a view changes only after all members have flushed:

` + user.FlushHelp() + `

If the input is a pipe, each line is a command or the answer to a question of the command before it.

` + sessionHelp + ` If the input is a pipe, also 2 for
wrong commands and 5 for refused requests.`,
		Example: `  evensong user
  evensong user -u alice -s 4803@db1
  printf 's chat\nhello\n' | evensong user -r
  printf 'd\nj chat\nr\n' | evensong user -r    # wait for the first view`,
		Args: arguments(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			session.read(cmd)
			session.fit()
			ctx, stop := interruptible(cmd)
			defer stop()
			if flush {
				return unlessStopped(ctx, user.FlushMain(ctx, o, true, cmd.InOrStdin(), cmd.OutOrStdout(), cmd.ErrOrStderr()))
			}
			return unlessStopped(ctx, user.Main(ctx, o, cmd.InOrStdin(), cmd.OutOrStdout(), cmd.ErrOrStderr()))
		},
	}
	cmd.Flags().BoolVar(&flush, "flush", false, "use view synchrony: all members must agree (flush) before each new view")
	session = bindSession(cmd, &o, cli.DefaultName)
	return cmd
}

// spuserUsage is the help of the program under its other names.
const spuserUsage = `usage: spuser [-u name] [-s address] [-r] [-n login -p password]
  -u name      private name, 1 to 10 characters, longer at evensong:// (user)
  -s address   daemon: port (this machine), port@host, host:port or unix:/path (4803);
               evensong:// in front selects the Evensong protocol,
               evensongs:// adds TLS
  -r           let the daemon choose the private name
  -n login     login name for password authentication
  -p password  password for that login
` + tlsEnvUsage

// runSpuser runs the program under the names spuser and sptuser, with the flags of Spread's program: a dash, a letter,
// and the value in the next argument. args does not contain the program's name. It returns the exit status.
func runSpuser(args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	run := func(ctx context.Context, o cli.Options) error { return user.Main(ctx, o, stdin, stdout, stderr) }
	return runUser("spuser", spuserUsage, user.Help(), args, stdout, stderr, run)
}

const flushUserUsage = `usage: flush_user [-u name] [-s address]
  -u name      private name, 1 to 10 characters, longer at evensong:// (user)
  -s address   daemon: port (this machine), port@host, host:port or unix:/path (4803);
               evensong:// in front selects the Evensong protocol,
               evensongs:// adds TLS
` + tlsEnvUsage

// runFlushUser runs the program under the name flush_user. It returns the exit status.
func runFlushUser(args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	run := func(ctx context.Context, o cli.Options) error {
		return user.FlushMain(ctx, o, false, stdin, stdout, stderr)
	}
	return runUser("flush_user", flushUserUsage, user.FlushHelp(), args, stdout, stderr, run)
}

// runUser reads Spread's flags, and calls run with them. It returns the exit status.
func runUser(name, usage, commands string, args []string, stdout, stderr io.Writer,
	run func(context.Context, cli.Options) error) int {
	o := cli.Options{Address: client.DefaultAddress, Name: cli.DefaultName, Named: true, TLS: tlsFromEnv()}
	if help, err := parseSpuser(args, &o); err != nil {
		fmt.Fprintf(stderr, "%s: %v\n%s", name, err, usage)
		return cli.ExitUsage
	} else if help {
		fmt.Fprintf(stdout, "%scommands:\n%s\n", usage, commands)
		return 0
	}
	ctx, stop := signal.NotifyContext(context.Background(), terminationSignals...)
	defer stop()
	if err := unlessStopped(ctx, run(ctx, o)); err != nil {
		return failed(name, err, stderr)
	}
	return 0
}

// parseSpuser reads Spread's flags into o.
func parseSpuser(args []string, o *cli.Options) (help bool, err error) {
	values := map[string]*string{"-u": &o.Name, "-s": &o.Address, "-n": &o.Login, "-p": &o.Password}
	help, err = scanFlags(args, []string{"-r"}, slices.Collect(maps.Keys(values)), func(flag, value string) error {
		if flag == "-r" {
			o.Random = true
		} else {
			*values[flag] = value
		}
		return nil
	})
	if err == nil && !help && o.Password != "" && o.Login == "" {
		return false, errors.New("-p needs a login name: add -n NAME")
	}
	return help, err
}

// scanFlags calls set for each flag of one of Spread's tools. Switches have no value. The other flags have theirs in
// the next argument. A request for help does not excuse an unknown argument.
func scanFlags(args, switches, others []string, set func(flag, value string) error) (help bool, err error) {
	for i := 0; i < len(args) && err == nil; i++ {
		switch flag := args[i]; {
		case isHelpFlag(flag):
			help = true
		case slices.Contains(switches, flag):
			err = set(flag, "")
		case !slices.Contains(others, flag):
			err = fmt.Errorf("unknown argument %q", flag)
		case i+1 == len(args):
			err = fmt.Errorf("%s needs a value", flag)
		default:
			i++
			err = set(flag, args[i])
		}
	}
	return help && err == nil, err
}
