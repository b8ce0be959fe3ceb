// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"evensong/internal/cli"
	"evensong/internal/cli/kv"
	"evensong/internal/cli/lock"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/update"
	"evensong/replicated"
)

// lockHelp is the common paragraph in the help of both commands.
const lockHelp = `The command has a fencing token in its environment: ` + lock.TokenVariable + `. Each later holder has a higher one. Store it with
your data, and reject writes with a lower token, so that a paused holder cannot overwrite newer data. If your data is a
file, put the token into its name, and read the file with the highest token.

The command uses the terminal as usual. Ctrl-Z stops it, and it keeps the lock. Signals to this program go to the
command. SIGHUP, SIGINT and SIGTERM also go to the programs that it has started in its process group. SIGHUP and SIGINT
stay ignored if they were, as under nohup.

All programs that the command has started end with it: they get SIGTERM, and 5 s later SIGKILL. If this program gets
SIGKILL, they do, too. Only a server that has detached with setsid stays, and only if the command ends by itself.

This program cannot end work behind ssh or sudo, or in a container that the command starts. Check the token there. It
also needs its helper processes job-holder and job-keeper: do not kill or stop both. job-keeper survives
"kill -9 $(pidof evensong)", unless the system forbids programs in memory.

On macOS, FreeBSD and Linux without /proc, only the command's process group ends. Ctrl-Z is ignored there, Ctrl-C does
not end a calling script, and a command in a pipe cannot read the terminal. On Windows only the command itself ends.

"evensong locks" lists the holders. --break NAME takes the lock from its holder, whose command ends as after a lost
connection. The next command starts when the holder's lease has ended.

The lease is 3 s, or longer in large rings and with slow timers. "evensong status" shows it as "lock lease".

NAME cannot contain "/".
If no program holds NAME, --break exits with status 1.`

// newLockCommand is "evensong lock".
func newLockCommand() *cobra.Command {
	return jobCommand(false, "lock NAME -- COMMAND [ARG]...", "Run a command under a distributed lock",
		`Only one command at a time runs under a lock, on all machines. The others wait, in the order of their requests.
The lock is released when the command exits or its machine crashes.

If this machine cannot reach a quorum for one lease, the lock is lost. The
command then gets SIGTERM, and 0.1 s later SIGKILL, before another command starts. `+lockHelp,
		`Exit status: that of the command; 128 and more if a signal has ended it. Otherwise 1 interrupted, or daemon not reached, 2 wrong
usage, 5 refused, or no quorum within --wait, 6 the lock was lost while the command ran, 7 not free within --wait,
126 or 127 the command cannot be started.`,
		"  evensong lock report -- make report\n"+
			"  evensong lock --wait 0 backup -- ./backup.sh    # for cron on several hosts\n"+
			"  evensong lock --break report    # take the lock from a job that hangs")
}

// newElectCommand is "evensong elect".
func newElectCommand() *cobra.Command {
	return jobCommand(true, "elect NAME -- COMMAND [ARG]...", "Elect a leader among machines, and run a command there",
		`Start this on several machines: the command runs on one of them, the leader. If the leader fails, the command
starts on another one.

COMMAND should run until it is stopped, such as a server. If it ends, with any status, this machine leaves the election, and the
command starts on the next one. Use "evensong lock" for a job that ends.

A leader that cannot reach a quorum for one lease loses the leadership. Its command gets
SIGTERM, and 0.1 s later SIGKILL, before another one starts. It starts again when this machine is elected again. `+lockHelp,
		`Exit status: that of the command, when it ends by itself; 128 and more if a signal has ended it. Otherwise 1 interrupted, or daemon
not reached, 2 wrong usage, 5 refused, or no quorum within --wait, 7 not elected within --wait,
126 or 127 the command cannot be started.`,
		"  evensong elect scheduler -- ./scheduler --port 8080\n  evensong elect --break scheduler    # let the next machine lead")
}

func jobCommand(elect bool, use, short, long, status, example string) *cobra.Command {
	j := lock.Job{Elect: elect}
	var o cli.Options
	breaks := false
	cmd := &cobra.Command{
		Use: use, Short: short, Long: short + ".\n\n" + long + "\n\n" + status, Example: example,
		Args: func(cmd *cobra.Command, args []string) error {
			if breaks && len(args) != 1 {
				return errors.New("--break takes a name and no command, such as: evensong " + cmd.Name() + " --break report")
			}
			if breaks {
				return needSpace(cmd)
			}
			if cmd.ArgsLenAtDash() != 1 || len(args) < 2 {
				return errors.New("write a name, two dashes and a command, such as: evensong " + cmd.Name() + " report -- make report")
			}
			return nil
		},
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	cmd.Flags().StringVar(&j.Space, "space", datajson.DefaultSpace, "`NAME` of the space with the lock")
	cmd.Flags().DurationVar(&j.Wait, "wait", 0,
		"give up if the command has not started after this `DURATION`; 0 tries once (default: no limit)")
	cmd.Flags().BoolVar(&breaks, "break", false, "take NAME from its holder, and run no command")
	cmd.MarkFlagsMutuallyExclusive("break", "wait")
	zeroIsFine(cmd, "wait")
	completeNoFiles(cmd, "space", "wait")
	session := bindSession(cmd, &o, "")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		session.read(cmd)
		if breaks {
			return breakLock(cmd, o, &j, args[0])
		}
		j.Name, j.Command = args[0], args[1:]
		j.Stdin, j.Stdout, j.Stderr = cmd.InOrStdin(), cmd.OutOrStdout(), cmd.ErrOrStderr()
		if err := j.Find(); err != nil {
			return err
		}
		if j.NeedsStandIn() {
			return lock.StandIn()
		}
		j.Space = spaceOrDefault(cmd, j.Space)
		j.MayMove = len(cli.Addresses(o.Address)) > 1
		j.Once = j.Wait == 0 && cmd.Flags().Changed("wait")
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		host, _ := os.Hostname() // the name is only for people
		name := strings.TrimSpace(fmt.Sprintf("%s process %d", host, lock.Pid()))
		s, err := kv.OpenSpace(context.Background(), o, j.Space, replicated.WithName(name))
		if err != nil {
			return err
		}
		defer s.Close()
		j.Signals = lock.Signals(ctx)
		return j.Run(ctx, s)
	}
	return cmd
}

// breakLock is "evensong lock --break" and "evensong elect --break".
func breakLock(cmd *cobra.Command, o cli.Options, j *lock.Job, name string) error {
	ctx, stop := interruptible(cmd)
	defer stop()
	s, err := kv.OpenFor(ctx, o, false)
	if err != nil {
		return err
	}
	defer s.Close()
	prefix := update.LockPrefix
	if j.Elect {
		prefix = update.LeadPrefix
	}
	return s.Break(ctx, j.Space, prefix+name, kv.Output{Writer: cmd.OutOrStdout()})
}
