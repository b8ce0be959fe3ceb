// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/signal"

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
	o := cli.Options{Address: client.DefaultAddress, Name: cli.DefaultName, Timeout: cli.DefaultTimeout, Named: true, TLS: tlsFromEnv()}
	if help, err := parseSpuser(args, &o); err != nil {
		fmt.Fprintf(stderr, "spuser: %v\n%s", err, spuserUsage)
		return 2
	} else if help {
		io.WriteString(stdout, spuserUsage+"commands:\n"+user.Help()+"\n")
		return 0
	}
	ctx, stop := signal.NotifyContext(context.Background(), terminationSignals...)
	defer stop()
	if err := unlessStopped(ctx, user.Main(ctx, o, stdin, stdout, stderr)); err != nil {
		return failed("spuser", err, stderr)
	}
	return 0
}

const flushUserUsage = `usage: flush_user [-u name] [-s address]
  -u name      private name, 1 to 10 characters, longer at evensong:// (user)
  -s address   daemon: port (this machine), port@host, host:port or unix:/path (4803);
               evensong:// in front selects the Evensong protocol,
               evensongs:// adds TLS
` + tlsEnvUsage

// runFlushUser runs the program under the name flush_user. It returns the exit status.
func runFlushUser(args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	o := cli.Options{Address: client.DefaultAddress, Name: cli.DefaultName, Timeout: cli.DefaultTimeout, Named: true, TLS: tlsFromEnv()}
	if help, err := parseSpuser(args, &o); err != nil {
		fmt.Fprintf(stderr, "flush_user: %v\n%s", err, flushUserUsage)
		return cli.ExitUsage
	} else if help {
		io.WriteString(stdout, flushUserUsage+"commands:\n"+user.FlushHelp()+"\n")
		return 0
	}
	ctx, stop := signal.NotifyContext(context.Background(), terminationSignals...)
	defer stop()
	if err := unlessStopped(ctx, user.FlushMain(ctx, o, false, stdin, stdout, stderr)); err != nil {
		return failed("flush_user", err, stderr)
	}
	return 0
}

// parseSpuser reads Spread's flags into o.
func parseSpuser(args []string, o *cli.Options) (help bool, err error) {
	values := map[string]*string{"-u": &o.Name, "-s": &o.Address, "-n": &o.Login, "-p": &o.Password}
	for i := 0; i < len(args); i++ {
		arg := args[i]
		switch value := values[arg]; {
		case arg == "-r":
			o.Random = true
		case arg == "-h", arg == "-help", arg == "--help":
			return true, nil
		case value == nil:
			return false, fmt.Errorf("unknown argument %q", arg)
		case i+1 == len(args):
			return false, fmt.Errorf("%s needs a value", arg)
		default:
			i++
			*value = args[i]
		}
	}
	if o.Password != "" && o.Login == "" {
		return false, errors.New("-p needs a login name: add -n NAME")
	}
	return false, nil
}
