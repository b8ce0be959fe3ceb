// SPDX-License-Identifier: Apache-2.0

// Evensong is group communication with virtual synchrony, and replicated data on top of it. This is its only program:
// the daemon, and the tools around it. Under the names of Spread's programs, it accepts their flags.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	_ "evensong/etcdapi" // gives the daemon its port for etcd's API
	"evensong/internal/cli"
	"evensong/internal/shared/termsafe"
)

func main() {
	if code, ok := runService(os.Args); ok {
		os.Exit(code)
	}
	os.Exit(run(os.Args, os.Stdin, os.Stdout, os.Stderr))
}

// programName returns the name under which the program was called.
func programName(args []string) string { return strings.TrimSuffix(filepath.Base(args[0]), ".exe") }

// run is the whole program.
func run(args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	switch programName(args) {
	case "spread":
		return runSpread(args[1:], stderr)
	case "flush_user":
		return runFlushUser(args[1:], stdin, stdout, stderr)
	case "spflooder":
		return runSpflooder(args[1:], stdout, stderr)
	case "spuser", "sptuser":
		return runSpuser(args[1:], stdin, stdout, stderr)
	case "spmonitor":
		return runSpmonitor(args[1:], stdin, stdout, stderr)
	}
	root := newRootCommand()
	started := false // the command accepted its arguments and flags, and ran
	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error {
		err := checkFlags(cmd)
		started = err == nil
		showPlain(cmd)
		return err
	}
	var noHelp error // cobra calls the help function before it checks the arguments, and takes no error from it
	help := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		noHelp = helpMistake(cmd, args)
		if noHelp == nil {
			help(cmd, args)
		}
	})
	root.SetArgs(args[1:])
	root.SetIn(stdin)
	root.SetOut(stdout)
	root.SetErr(stderr)
	cmd, err := root.ExecuteContextC(context.Background())
	err = cmp.Or(err, noHelp)
	if err == nil {
		return 0
	}
	if text := err.Error(); text != "" {
		lastWords(stderr, "evensong: "+termsafe.Escape(text)+"\n")
	}
	_, hasCode := errors.AsType[exitCoder](err)
	if !started && !hasCode {
		fmt.Fprintf(stderr, "Try \"%s --help\".\n", cmd.CommandPath())
		return cli.ExitUsage
	}
	return exitCode(err)
}

// exitCoder is an error with an exit code of its own.
type exitCoder interface {
	error
	ExitCode() int
}

// exitCode returns the exit status for an error.
func exitCode(err error) int {
	if e, ok := errors.AsType[exitCoder](err); ok {
		return e.ExitCode()
	}
	return cli.ExitFailure
}

// showPlain makes a command for operators print names and texts of other programs without their terminal codes. The
// output of these commands has no codes of its own. Other commands escape each foreign text.
func showPlain(cmd *cobra.Command) {
	if cmd.Flags().Lookup("admin") != nil {
		cmd.SetOut(termsafe.Writer(cmd.OutOrStdout()))
	}
}

func newRootCommand() *cobra.Command {
	v := thisVersion()
	root := &cobra.Command{
		Use:     "evensong",
		Short:   "Group communication with virtual synchrony, and replicated data",
		Version: v.Version,
		Long: `Evensong is group communication with virtual synchrony on a token ring, and replicated data on top of it:
maps, locks, leader election and state machines.

All members of a group receive messages and membership changes in the same order. Updates of the data commit by quorum,
at any daemon. With --etcd-listen, the daemons also serve etcd's API v3 to etcdctl and other clients of etcd.`,
		Example: `  evensong dev          # run three daemons on this machine
  evensong join demo    # in a second terminal: talk in a group
  evensong status       # show the state of the daemons`,
		// A usage text after every mistake hides the sentence that explains it.
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          knownCommand,
		RunE:          func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	root.SetFlagErrorFunc(flagMistake)
	root.SetHelpCommand(newHelpCommand())
	root.AddCommand(
		newDevCommand(), newServeCommand(false), newConfigCommand(),
		newJoinCommand(), newSubCommand(), newPubCommand(), newUserCommand(),
		newKVCommand(), newDataCommand(), newLockCommand(), newElectCommand(), newLocksCommand(),
		newStatusCommand(), newMembersCommand(), newGroupsCommand(), newEventsCommand(), newExplainCommand(),
		newDoctorCommand(), newSetCommand(), newDrainCommand(), newMonitorCommand(),
		newBenchCommand(), newFloodCommand(), newSimCommand(),
		newCompletionCommand(), newVersionCommand(), newManCommand(),
	)
	root.Flags().BoolP("version", "v", false, "show the version")
	root.PersistentFlags().BoolP("help", "h", false, "show this help")
	root.SetHelpFunc(func(cmd *cobra.Command, _ []string) { _ = writeHelp(cmd.OutOrStdout(), cmd) })
	return root
}

// lastWords prints the reason for the program's end. If standard error is blocked, it waits a second at most.
func lastWords(stderr io.Writer, text string) {
	written := make(chan struct{})
	go func() {
		defer close(written)
		io.WriteString(stderr, text)
	}()
	select {
	case <-written:
	case <-time.After(time.Second):
	}
}

// interrupts delivers SIGINT and SIGTERM, or the stop of a Windows service; the caller stops it.
func interrupts() (<-chan os.Signal, func()) {
	if service != nil { // a shutdown also reaches it as SIGTERM, which would count as a second signal
		return service.stop, func() {}
	}
	ch := make(chan os.Signal, 2)
	signal.Notify(ch, terminationSignals...)
	return ch, func() { signal.Stop(ch) }
}
