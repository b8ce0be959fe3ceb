// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"evensong/internal/cli"
	"evensong/internal/cli/kv"
	"evensong/internal/proto/datajson"
)

// kvHelp is the common paragraph in the help of these commands.
const kvHelp = `The variables ` + envServer + `, ` + envUser + `, ` + envPassword + `, ` + envCA + `, ` + envCert + ` and
` + envKey + ` set the flags of the same names. Flags take precedence. The last three apply only to TLS.

Exit status: 0 success, 1 no such key, or daemon not reached, 2 wrong usage, 5 refused: nothing was changed, 6 outcome unknown:
the change may have taken effect, 7 a condition does not hold: nothing was changed.`

// newKVCommand is "evensong kv".
func newKVCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "kv",
		Short: "Read and change replicated data",
		Long: `Read and change replicated data: maps and counters that stay available while a quorum of the voters is
connected.

MAP/KEY is a key of a map. A name without a slash is a counter. --space selects the data of one application.`,
		Example: `  evensong kv put limits/eu '{"PerSecond":100}'
  evensong kv get limits/eu
  evensong kv list limits
  evensong kv watch limits
  evensong kv add visits
  evensong kv transact 'if jobs/7 = waiting' 'put jobs/7 running' 'add started'`,
		Args: knownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	// The words that users of redis-cli, etcdctl and shells know.
	for _, c := range []struct {
		*cobra.Command
		words string
	}{
		{kvGet(), "read cat"}, {kvPut(), "set setnx write"}, {kvDelete(), "del rm remove unset"}, {kvAdd(), "incr incrby decr"},
		{kvTransact(), "txn multi exec"}, {kvList(), "ls keys scan"}, {kvWatch(), "subscribe tail"},
	} {
		c.SuggestFor = strings.Fields(c.words)
		cmd.AddCommand(c.Command)
	}
	return cmd
}

// kvFlags are the common flags of the subcommands.
type kvFlags struct {
	o       cli.Options
	session *sessionFlags
	space   string
	output  string
}

// kvCommand creates a subcommand with the common flags. more comes between its first sentence and the common help.
func kvCommand(use, short, more, example string, args cobra.PositionalArgs, run func(ctx context.Context, s *kv.Session, f *kvFlags, cmd *cobra.Command, args []string) error) *cobra.Command {
	f := &kvFlags{}
	cmd := &cobra.Command{
		Use: use, Short: short, Long: short + ".\n\n" + more + "\n\n" + kvHelp, Example: example, Args: args,
		ValidArgsFunction: f.complete,
	}
	cmd.Flags().StringVar(&f.space, "space", datajson.DefaultSpace, "`NAME` of the space")
	bindOutput(cmd, &f.output)
	completeNoFiles(cmd, "space")
	f.session = bindSession(cmd, &f.o, "")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		f.session.read(cmd)
		f.space = spaceOrDefault(cmd, f.space)
		ctx, stop := interruptible(cmd)
		defer stop()
		stale, _ := cmd.Flags().GetBool("stale") // false for commands without this flag
		s, err := kv.OpenFor(ctx, f.o, stale)
		if err != nil {
			return err
		}
		defer s.Close()
		return unlessStopped(ctx, run(ctx, s, f, cmd, args))
	}
	return cmd
}

// spaceOrDefault returns the space that --space selects. An empty name means the default. It gets a
// warning, because it probably comes from an unset variable.
func spaceOrDefault(cmd *cobra.Command, space string) string {
	if space != "" {
		return space
	}
	cmd.PrintErrf("warning: --space is empty, so the command uses the space %q\n", datajson.DefaultSpace)
	return datajson.DefaultSpace
}

// needSpace refuses an empty --space.
func needSpace(cmd *cobra.Command) error {
	if f := cmd.Flags().Lookup("space"); f.Changed && f.Value.String() == "" {
		return kv.ErrEmptySpace
	}
	return nil
}

// complete completes maps, counters, and the keys of a map.
func (f *kvFlags) complete(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	f.session.read(cmd)
	ctx, cancel := context.WithTimeout(context.Background(), completionPatience)
	defer cancel()
	names, err := kv.Names(ctx, f.o, f.space, typed)
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp // a shell cannot show the reason
	}
	wantsMap := cmd.Flags().Changed("map") || cmd.Name() == "list" && !cmd.Flags().Changed("prefix")
	if wantsMap && !strings.Contains(typed, "/") {
		for i := range names {
			names[i] = strings.TrimSuffix(names[i], "/")
		}
	}
	return harmless(names), cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
}

func (f *kvFlags) out(cmd *cobra.Command) kv.Output {
	return kv.Output{
		Writer: cmd.OutOrStdout(), JSON: f.output == "json", Terminal: isTerminal(cmd.OutOrStdout()),
		Notes: cmd.ErrOrStderr(),
	}
}

// hint prints advice if the user has probably meant many keys. verb is the command to suggest.
func (f *kvFlags) hint(ctx context.Context, s *kv.Session, cmd *cobra.Command, verb, name string) {
	if text := s.Hint(ctx, verb, f.space, name); text != "" {
		cmd.PrintErrln(text)
	}
}

const prefixAdvice = "write the map and the prefix as one argument, such as: --prefix cfg/app/"

// prefixArg is arguments(low, 1) for commands with --prefix, which takes no value of its own.
func prefixArg(low int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) == 2 && cmd.Flags().Changed("prefix") {
			return errors.New(prefixAdvice)
		}
		return arguments(low, 1)(cmd, args)
	}
}

// keyArg requires MAP/KEY as the first argument, and at most so many arguments.
func keyArg(low, high int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if err := arguments(low, high)(cmd, args); err != nil {
			return err
		}
		switch m, key, _ := strings.Cut(args[0], "/"); {
		case m == "" && key != "":
			return fmt.Errorf("%q has no map; write MAP/KEY without a slash in front, such as limits/eu", args[0])
		case key == "":
			return fmt.Errorf("%q has no key; write MAP/KEY, such as limits/eu", args[0])
		}
		return nil
	}
}

func kvGet() *cobra.Command {
	var stale, raw bool
	cmd := kvCommand("get MAP/KEY", "Print the value of a key, or of a counter",
		`The read is linearizable: it sees all changes that completed before the command began. A string is printed
without quotes, and -o json prints the value as it is stored, with its version. On a terminal, a value with control
characters is quoted, and a note shows the key's remaining time to live.`,
		"  evensong kv get limits/eu\n  evensong kv get -o json limits/eu | jq .value\n  evensong kv get visits", arguments(1, 1),
		func(ctx context.Context, s *kv.Session, f *kvFlags, cmd *cobra.Command, args []string) error {
			r := kv.Name(f.space, args[0])
			r.Do, r.Stale, r.Raw = datajson.DoGet, stale, raw
			out := f.out(cmd)
			out.Terminal = out.Terminal && !raw
			f.hint(ctx, s, cmd, "list", args[0])
			return s.Do(ctx, r, out)
		})
	cmd.Flags().BoolVar(&raw, "raw", false, "print the stored bytes, and nothing else")
	cmd.Flags().BoolVar(&stale, "stale", false, "print this daemon's copy even without a quorum; the value can be stale")
	return cmd
}

// bindVersion adds --if-version to a command. version is nil if the flag was not given.
func bindVersion(cmd *cobra.Command) (version func() *uint64) {
	n := cmd.Flags().Uint64("if-version", 0, "change the key only if its version is `N`; 0 means that the key must not exist")
	completeNoFiles(cmd, "if-version")
	return func() *uint64 {
		if !cmd.Flags().Changed("if-version") {
			return nil
		}
		return n
	}
}

func kvPut() *cobra.Command {
	var version func() *uint64
	var ttl time.Duration
	raw := false
	cmd := kvCommand("put MAP/KEY VALUE|-", "Set a key",
		`A value that is not JSON is stored as a string, with a warning if it begins like JSON. With "-", the command reads the value from
its input. Text loses its last newline, and binary input keeps all bytes. To keep every byte of any file, use --raw here and
with get. The map "keys" of the space "etcd" belongs to etcd's clients, and gets each value unchanged.

With --ttl, the daemons delete the key after that time: never early, and up to about 1 s late. Time without a
quorum does not count. Another put with --ttl renews the key, and any other put makes it permanent.`,
		"  evensong kv put limits/eu '{\"PerSecond\":100}'\n  evensong kv put names/boss Ada\n  evensong kv put --raw files/logo - <logo.png\n  evensong kv put --if-version 0 owners/report alice\n"+
			"  evensong kv put --ttl 30s online/web1 true",
		keyArg(2, 2), func(ctx context.Context, s *kv.Session, f *kvFlags, cmd *cobra.Command, args []string) (err error) {
			value, exact := []byte(args[1]), raw
			if args[1] == "-" {
				if value, exact, err = kv.ReadValue(cmd.InOrStdin(), raw); err != nil {
					return err
				}
			}
			r := kv.Name(f.space, args[0])
			r.Do, r.Version = datajson.DoPut, version()
			if ttl > 0 {
				r.TTL = new(datajson.SecondsOf(ttl))
			}
			if raw || datajson.IsStore(r.Space, r.Map) {
				r.Bytes = value
				return s.Do(ctx, r, f.out(cmd))
			}
			if exact {
				r.Bytes = value
			} else {
				r.Value, r.Bytes = datajson.ParseValue(value)
			}
			if err := s.Do(ctx, r, f.out(cmd)); err != nil {
				return err
			}
			text := kv.Warning(value, exact)
			if text != "" {
				fmt.Fprintln(cmd.ErrOrStderr(), text)
			}
			return nil
		})
	version = bindVersion(cmd)
	cmd.Flags().BoolVar(&raw, "raw", false, "store the bytes as they are, and not as JSON")
	cmd.Flags().DurationVar(&ttl, "ttl", 0, "delete the key after this `DURATION` (default: keep it)")
	example(cmd, "ttl", "30s")
	completeNoFiles(cmd, "ttl")
	return cmd
}

func kvDelete() *cobra.Command {
	var version func() *uint64
	var machine, prefix, wholeMap, all, yes bool
	cmd := kvCommand("delete MAP/KEY", "Remove keys, a counter, a map, a space, or a state machine",
		`A missing key or counter is not an error, unless you set --if-version. Programs that have the state machine open get an error. The
next one that opens it starts with a fresh state. The stores of a disk machine keep their data, and wait for
"evensong data stores adopt".

--prefix, --map and --all delete all their keys in one update, and print the number. --all needs --space and --yes. The
daemons refuse it while the space has a state machine, or while a program takes part in a lock, an election or a
split there.`,
		`  evensong kv delete limits/eu
  evensong kv delete --if-version 17 limits/eu
  evensong kv delete visits
  evensong kv delete --prefix cfg/app/
  evensong kv delete --map cfg
  evensong kv delete --all --space test --yes
  evensong kv delete --machine bank`,
		func(cmd *cobra.Command, args []string) error {
			switch err := needSpace(cmd); {
			case err != nil && (all || wholeMap || prefix):
				return err
			case !all && yes:
				return errors.New("only --all takes --yes")
			case !all:
				return prefixArg(1)(cmd, args)
			case len(args) > 0 || !cmd.Flags().Changed("space"):
				return errors.New("--all deletes a whole space, so it needs --space and no argument; for a map, use --map")
			}
			return nil
		},
		func(ctx context.Context, s *kv.Session, f *kvFlags, cmd *cobra.Command, args []string) error {
			switch {
			case all:
				return s.DeleteSpace(ctx, f.space, yes, f.out(cmd))
			case wholeMap:
				return s.DeleteMap(ctx, f.space, args[0], f.out(cmd))
			case prefix:
				return s.DeletePrefix(ctx, f.space, args[0], f.out(cmd))
			case machine:
				return s.DeleteMachine(ctx, f.space, args[0], f.out(cmd))
			}
			f.hint(ctx, s, cmd, "delete", args[0])
			r := kv.Name(f.space, args[0])
			r.Do, r.Version = datajson.DoDelete, version()
			return s.Do(ctx, r, f.out(cmd))
		})
	version = bindVersion(cmd)
	cmd.Flags().BoolVar(&prefix, "prefix", false, "delete all keys of the map that begin with KEY")
	cmd.Flags().BoolVar(&wholeMap, "map", false, "delete the map of this name, with all its keys")
	cmd.Flags().BoolVar(&all, "all", false, "delete all maps and counters of the space")
	cmd.Flags().BoolVar(&yes, "yes", false, "confirm --all; without this flag, the command only counts the keys")
	cmd.Flags().BoolVar(&machine, "machine", false, "delete the state machine of this name, with all its data")
	cmd.MarkFlagsMutuallyExclusive("machine", "if-version", "prefix", "map", "all")
	return cmd
}

func kvAdd() *cobra.Command {
	return kvCommand("add COUNTER [N]", "Add to a counter, and print its new value", "Without N, add 1. For a negative number write -- before the counter.",
		"  evensong kv add visits\n  evensong kv add -- stock -3", func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 && strings.Contains(args[0], "/") {
				return fmt.Errorf("%q is the key of a map, and add changes a counter; use get, and then put --if-version", args[0])
			}
			return arguments(1, 2)(cmd, args)
		},
		func(ctx context.Context, s *kv.Session, f *kvFlags, cmd *cobra.Command, args []string) (err error) {
			r := datajson.Request{Do: datajson.DoAdd, Space: f.space, Counter: args[0]}
			if len(args) > 1 {
				if r.Value, err = kv.ParseDelta(args[1]); err != nil {
					return usage(err)
				}
			}
			return s.Do(ctx, r, f.out(cmd))
		})
}

func kvTransact() *cobra.Command {
	cmd := kvCommand("transact STEP...|-", "Change several keys atomically, if all conditions hold",
		`Other programs see all of the changes, or none. If a condition does not hold, nothing is changed, and the exit status is 7. Each
argument is a step. With "-", the command reads the steps from its input, one on each line.

  if MAP/KEY = VALUE      the key has this value
  if MAP/KEY version N    the key has this version; 0 means that it must not exist
  put MAP/KEY VALUE       set the key
  put --ttl 30s ...       the same, with a time to live
  delete MAP/KEY          remove the key
  add COUNTER [N]         add to the counter; without N, add 1

In conditions, COUNTER can stand for MAP/KEY. Put quotes around a name with spaces. A step can also be the whole transaction in
JSON, as "evensong help data-requests" describes it.`,
		`  evensong kv transact 'if jobs/7 = waiting' 'put jobs/7 running' 'add started'
  evensong kv transact 'if owners/report version 0' 'put owners/report alice'
  evensong kv transact - <steps`, arguments(1, math.MaxInt),
		func(ctx context.Context, s *kv.Session, f *kvFlags, cmd *cobra.Command, args []string) (err error) {
			if len(args) == 1 && args[0] == "-" {
				if args, err = kv.ReadSteps(cmd.InOrStdin()); err != nil {
					return err
				}
			}
			t, err := kv.ParseTransaction(f.space, args)
			if err != nil {
				return err
			}
			return s.Transact(ctx, t, f.out(cmd))
		})
	cmd.ValidArgsFunction = cobra.NoFileCompletions
	return cmd
}

func kvList() *cobra.Command {
	byPrefix := false
	cmd := kvCommand("list [MAP]", "List the keys of a map, or the maps and counters of a space",
		`The table truncates long values, and -o json prints them whole. On a terminal and in JSON, keys with a time to
live show their remaining time. For a disk machine, the command lists the stores with their indexes and lag.`,
		`  evensong kv list
  evensong kv list limits
  evensong kv list --prefix cfg/app/
  evensong kv list -o json limits | jq '.[].key'`, prefixArg(0),
		func(ctx context.Context, s *kv.Session, f *kvFlags, cmd *cobra.Command, args []string) error {
			arg := strings.Join(args, "")
			name, prefix, slash := strings.Cut(arg, "/")
			switch {
			case slash && name == "":
				return usage(fmt.Errorf("%q has no map; write it without a slash in front", arg))
			case slash && !byPrefix:
				return usage(fmt.Errorf("%q is not the name of a map; %s", arg, kv.Advice("list", f.space, arg)))
			case !slash && byPrefix:
				name, prefix = "", name
			}
			n, err := s.List(ctx, f.space, name, prefix, f.out(cmd))
			switch {
			case err != nil || n > 0 || f.output == "json":
			case prefix != "":
				cmd.PrintErrf("nothing in the space %q begins with %q\n", f.space, arg)
			case name != "":
				cmd.PrintErrf("the space %q has no map %q with keys\n", f.space, name)
			default:
				cmd.PrintErrf("the space %q has no data\n", f.space)
			}
			return err
		})
	cmd.Flags().BoolVar(&byPrefix, "prefix", false,
		"list only the keys that begin with MAP/PREFIX; without a slash, the maps and counters with that prefix")
	return cmd
}

func kvWatch() *cobra.Command {
	var w kv.Watched
	cmd := kvCommand("watch MAP[/KEY]", "Print the entries of a map, and then each change",
		`The entries come first, sorted by key. Then each change is a line, until you stop the command. If the daemon fails, the command
fails over to another one. With -o json, each line has the version of its change.`,
		`  evensong kv watch limits
  evensong kv watch limits/eu
  evensong kv watch --prefix --synced cfg/app/
  evensong kv watch -o json limits | jq .value`, prefixArg(1),
		func(ctx context.Context, s *kv.Session, f *kvFlags, cmd *cobra.Command, args []string) error {
			var slash bool
			w.Map, w.Key, slash = strings.Cut(args[0], "/")
			w.Space, w.Notes = f.space, cmd.ErrOrStderr()
			if w.Prefix && !slash {
				return usage(fmt.Errorf("%q is not MAP/PREFIX; to watch a whole map, omit --prefix", args[0]))
			}
			a, err := s.Ask(ctx, datajson.Request{Do: datajson.DoList, Space: f.space, Map: w.Map, Limit: 1, Stale: true})
			if err == nil && len(a.Entries)+a.Skipped == 0 { // the name may be mistyped
				cmd.PrintErrf("the map %q has no keys yet; waiting for changes\n", w.Map)
			}
			if !w.Prefix {
				f.hint(ctx, s, cmd, "watch", args[0])
			}
			return s.Watch(ctx, w, f.out(cmd))
		})
	cmd.Flags().BoolVar(&w.Prefix, "prefix", false, "watch all keys of the map that begin with KEY")
	cmd.Flags().BoolVar(&w.Synced, "synced", false, `print the line "synced" after the initial entries; in JSON, {"synced":true}`)
	cmd.Flags().IntVar(&w.Count, "count", 0, "stop after `N` lines (default: no limit)")
	completeNoFiles(cmd, "count")
	return cmd
}
