// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"evensong/client"
	"evensong/internal/admin"
	"evensong/internal/admin/api"
	"evensong/internal/cli"
	"evensong/internal/cli/user"
)

// newPubCommand is "evensong pub".
func newPubCommand() *cobra.Command {
	var p user.Publication
	var session *sessionFlags
	var discard bool
	var messType int
	cmd := &cobra.Command{
		Use:        "pub GROUP... [MESSAGE|-]",
		SuggestFor: []string{"publish", "send"},
		Short:      "Send a message, or each line of the input",
		Long: `Send a message to one or several groups, or each line of the standard input as a message.

The last argument is the message. With "-" as the last argument, or with a group alone, the command reads the input. A
private group such as '#alice#db1' is an address of one client.

The command ends when the daemons have ordered the last message.

` + sessionHelp,
		Example: `  evensong pub chat hello
  evensong pub chat news 'to two groups'
  tail -f app.log | evensong pub --service fifo log
  seq 1000 | evensong pub --rate 50 chat -
  evensong pub --repeat 3 --type 7 --self-discard chat again`,
		Args:              groupArgs(1),
		ValidArgsFunction: completeGroups,
	}
	service := bindService(cmd, "agreed")
	f := cmd.Flags()
	f.IntVar(&messType, "type", 0, "message type for the receivers: a `NUMBER` from -32768 to 32767")
	f.BoolVar(&discard, "self-discard", false, "do not deliver the message to this session")
	f.IntVar(&p.Repeat, "repeat", 1, "send each message `N` times")
	f.Float64Var(&p.Rate, "rate", 0, "send at most `N` messages per second (default: no limit)")
	f.DurationVar(&p.Timeout, "timeout", cli.DefaultTimeout, "time out the connection, or the wait for the last message, after this `DURATION`")
	completeNoFiles(cmd, "type", "repeat", "rate", "timeout")
	useCustomBounds(cmd, "type")
	session = bindSession(cmd, &p.Options, "")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var err error
		if p.Service, err = service(); err != nil {
			return err
		}
		if messType < math.MinInt16 || messType > math.MaxInt16 {
			return usage(fmt.Errorf("--type %d: use a number from -32768 to 32767", messType))
		}
		p.Type = int16(messType)
		if discard {
			p.Service |= client.SelfDiscard
		}
		last := len(args) - 1
		switch {
		case len(args) == 1:
			p.Groups, p.Lines = args, cmd.InOrStdin()
		case args[last] == "-":
			p.Groups, p.Lines = args[:last], cmd.InOrStdin()
		default:
			p.Groups, p.Message = args[:last], []byte(args[last])
		}
		session.read(cmd)
		session.fit(p.Groups...)
		p.Notices = cmd.ErrOrStderr()
		ctx, stop := interruptible(cmd)
		defer stop()
		sent, err := user.Publish(ctx, p)
		if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
			err = errors.New("interrupted")
		}
		if isTerminal(cmd.ErrOrStderr()) && sent != 1 && err == nil {
			fmt.Fprintf(cmd.ErrOrStderr(), "sent %d messages\n", sent)
		}
		return err
	}
	return cmd
}

// newSubCommand is "evensong sub".
func newSubCommand() *cobra.Command {
	var s user.Subscription
	var session *sessionFlags
	var output string
	cmd := &cobra.Command{
		Use:        "sub GROUP...",
		SuggestFor: []string{"subscribe", "receive"},
		Short:      "Join groups and print their messages",
		Long: `Join one or several groups and print their messages in order.

--output text prints a line for each message. json prints an object on a line; data_base64 replaces data if a message is not
UTF-8. raw prints the bytes of each message and a newline. --views adds changes of membership, with the reason.

The command cannot stay in a group that uses flush, because it would block the senders. It exits with status 2.

` + sessionHelp + ` With --count and --timeout also 1
if too few messages came in time.`,
		Example: `  evensong sub chat
  evensong sub --views -o json chat news | jq .
  evensong sub --count 1 --timeout 10s chat
  evensong sub -o raw log >>copy.log`,
		Args:              groupArgs(1),
		ValidArgsFunction: completeGroups,
	}
	f := cmd.Flags()
	f.StringVarP(&output, "output", "o", string(user.Text), "output `FORMAT`: text, json or raw")
	f.BoolVar(&s.Views, "views", false, "also print views and other events")
	f.IntVar(&s.Count, "count", 0, "stop after `N` messages (default: no limit)")
	f.DurationVar(&s.For, "timeout", 0, "stop after this `DURATION`, including connecting (default: no limit)")
	completeNoFiles(cmd, "count", "timeout")
	completeWords(cmd, "output", "text", "json", "raw")
	session = bindSession(cmd, &s.Options, "")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var err error
		if s.Format, err = user.ParseFormat(output); err != nil {
			return usage(err)
		}
		session.read(cmd)
		s.Groups, s.Notices = args, cmd.ErrOrStderr()
		session.fit(args...)
		s.Color = colorful(cmd.OutOrStdout())
		ctx, stop := interruptible(cmd)
		defer stop()
		return unlessStopped(ctx, user.Subscribe(ctx, s, cmd.OutOrStdout()))
	}
	return cmd
}

// newJoinCommand is "evensong join".
func newJoinCommand() *cobra.Command {
	var c user.Conversation
	var session *sessionFlags
	cmd := &cobra.Command{
		Use:   "join GROUP",
		Short: "Join a group, read its messages, and type your own",
		Long: `Join a group. The command prints messages and changes of membership, and sends each line that you type.

/members lists the members. /quit or Ctrl-D leaves. If the input is a pipe, the command ends when its last line has been
delivered.

The command cannot stay in a group that uses flush, because it would block the senders. It exits with status 2.

` + sessionHelp,
		Example: `  evensong join chat
  evensong join -u alice -s 4803@db1 chat
  printf 'hello\n' | evensong join chat`,
		Args:              cobra.MatchAll(groupArgs(1), arguments(1, 1)),
		ValidArgsFunction: completeGroups,
	}
	service := bindService(cmd, "agreed")
	session = bindSession(cmd, &c.Options, "")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var err error
		if c.Service, err = service(); err != nil {
			return err
		}
		session.read(cmd)
		c.Group = args[0]
		session.fit(c.Group)
		c.Color = colorful(cmd.OutOrStdout())
		ctx, stop := interruptible(cmd)
		defer stop()
		return unlessStopped(ctx, user.Converse(ctx, c, cmd.InOrStdin(), cmd.OutOrStdout(), cmd.ErrOrStderr()))
	}
	return cmd
}

// completionPatience is the maximum time that a shell waits for names.
const completionPatience = 500 * time.Millisecond

// completeGroups returns the groups of this host's daemons, if their admin planes answer in time. The command may use
// another daemon, but all daemons of a cluster have the same groups.
func completeGroups(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	if cmd.Name() == "join" && len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	ctx, cancel := context.WithTimeout(context.Background(), completionPatience)
	defer cancel()
	return without(harmless(groupNames(ctx, admin.Dir(os.Getenv(envRuntimeDir)))), args), cobra.ShellCompDirectiveNoFileComp
}

// groupNames asks each daemon with an admin socket in dir for its first page of groups.
func groupNames(ctx context.Context, dir string) []string {
	var names []string
	for _, s := range admin.Sockets(dir) {
		c := admin.NewClient(s.Path, admin.DialOptions{})
		page, err := c.Groups(ctx, "", api.MaxPage)
		c.Close()
		if err != nil {
			continue // a shell cannot show an error here
		}
		for _, g := range page.Groups {
			names = append(names, g.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func without(names, used []string) []string {
	return slices.DeleteFunc(names, func(n string) bool { return slices.Contains(used, n) })
}
