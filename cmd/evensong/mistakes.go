// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"evensong/internal/server/config"
	"evensong/internal/shared/amount"
)

// These functions explain typing mistakes: the mistake, its place, and the correct text. The errors of cobra and pflag
// have no suggestions for flags.

// knownCommand returns an error for an unknown subcommand, with a suggestion.
func knownCommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	near := nearCommands(cmd, args[0])
	if _, err := os.Stat(args[0]); err == nil && len(near) == 0 && cmd.Name() == "config" {
		near = []string{"check " + args[0]} // the user has typed only the file
	}
	return fmt.Errorf("there is no command %q%s", cmd.CommandPath()+" "+args[0], didYouMean(near))
}

// nearCommands returns the subcommands that a user probably meant: the one that lists the word in SuggestFor, those
// with a common beginning, or the most similar one.
func nearCommands(cmd *cobra.Command, word string) (near []string) {
	var names []string
	for _, c := range cmd.Commands() {
		if !c.IsAvailableCommand() {
			continue
		}
		if slices.Contains(c.SuggestFor, word) {
			return []string{c.Name()}
		}
		names = append(names, c.Name())
		if len(word) > 2 && (strings.HasPrefix(c.Name(), word) || strings.HasPrefix(word, c.Name())) {
			near = append(near, c.Name())
		}
	}
	if best := config.Suggest(word, names); len(near) == 0 && best != "" {
		near = []string{best}
	}
	return near
}

// didYouMean returns a suggestion, or an empty text without candidates.
func didYouMean(near []string) string {
	if len(near) == 0 {
		return ""
	}
	return "; did you mean " + strings.Join(near, " or ") + "?"
}

// arguments checks that a command has from low to high arguments.
func arguments(low, high int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		n, hint := len(args), "usage: "+cmd.UseLine()
		name := strconv.Quote(cmd.CommandPath())
		switch {
		case n < low:
			return fmt.Errorf("%s needs %s, but got %d; %s", name, amount.Of(low, "argument"), n, hint)
		case n <= high:
			return nil
		case high == 0:
			if cmd.Name() == "members" && cmd.Parent() == cmd.Root() { // of a group, perhaps
				hint += "; \"evensong groups " + args[0] + "\" lists the members of a group"
			}
			if cmd.Flags().Lookup("admin") != nil { // the user probably wants to name a daemon
				hint += "; use --admin to choose a daemon"
			}
			return fmt.Errorf("%s takes no arguments, but got %q; %s", name, args[0], hint)
		}
		most := amount.Of(high, "argument")
		if low < high {
			most = "at most " + most
		}
		return fmt.Errorf("%s takes %s, but got %d; remove %q; %s", name, most, n, args[high], hint)
	}
}

// errHelpBeside refuses a help flag that may be meant as something else, as in "lock job pg_dump -h db1". A script
// would take the help and its exit status for the work.
var errHelpBeside = errors.New("nothing was done: -h or --help is among other arguments; for help, use it alone")

// helpMistake returns an error if a command has the help flag beside positional arguments, or as the first letter of a
// value. args are the words of the command line.
func helpMistake(cmd *cobra.Command, args []string) error {
	flags := cmd.Flags()
	asked, _ := flags.GetBool("help")
	takesValue := func(letter rune) bool {
		f := flags.ShorthandLookup(string(letter)[:1])
		return f != nil && f.NoOptDefVal == ""
	}
	isValue := func(arg string) bool { // pflag reads -host as -h -o st
		return strings.HasPrefix(arg, "-h") && strings.ContainsFunc(arg, takesValue)
	}
	switch {
	case !asked, cmd.Name() == "help", flags.NArg() == 0 && !slices.ContainsFunc(args, isValue):
		return nil
	case cmd.HasSubCommands():
		return knownCommand(cmd, flags.Args())
	}
	return fmt.Errorf("%w. Write -- before arguments that begin with -; usage: %s", errHelpBeside, cmd.UseLine())
}

// isHelpFlag reports whether an argument asks one of Spread's tools for help.
func isHelpFlag(arg string) bool { return arg == "-h" || arg == "-help" || arg == "--help" }

// flagMistake explains an error in a flag.
func flagMistake(cmd *cobra.Command, err error) error {
	if words := cmd.Flags().Args(); cmd.HasSubCommands() && len(words) > 0 {
		return knownCommand(cmd, words) // the command is misspelled, so its flags are unknown
	}
	if e, ok := errors.AsType[*pflag.NotExistError](err); ok {
		typed, word := "--"+e.GetSpecifiedName(), e.GetSpecifiedName()
		if letters := e.GetSpecifiedShortnames(); letters != "" && letters[0] >= '0' && letters[0] <= '9' {
			return fmt.Errorf("%q has no flag -%s; if it is a negative number, write -- in front of it", cmd.CommandPath(), letters)
		} else if letters != "" {
			if typed, word = "-"+e.GetSpecifiedName(), ""; len(letters) > 1 {
				typed, word = fmt.Sprintf("%s (in -%s)", typed, letters), letters // perhaps a word after one dash
			}
		}
		advice := config.EtcdFlagAdvice(word)
		if advice != "" && cmd.Flags().Lookup("etcd-listen") != nil { // the command configures a daemon
			return fmt.Errorf("--%s is a flag of etcd: %s", word, advice)
		}
		return fmt.Errorf("%q has no flag %s%s", cmd.CommandPath(), typed, didYouMean(nearFlags(cmd, word)))
	}
	if e, ok := errors.AsType[*pflag.ValueRequiredError](err); ok {
		f := e.GetFlag()
		what, _ := pflag.UnquoteUsage(f)
		return fmt.Errorf("%s needs a value: --%s %s", flagName(f), f.Name, strings.ToUpper(what))
	}
	if e, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		switch f := e.GetFlag(); {
		case f.Value.Type() != "bool":
		case f.Name == "prefix":
			return errors.New("--prefix takes no value; " + prefixAdvice)
		case f.Name == "map", f.Name == "machine", f.Name == "break":
			return fmt.Errorf("--%s takes no value; write the name as an argument: --%[1]s NAME", f.Name)
		}
		return fmt.Errorf("%s %q: %s", flagName(e.GetFlag()), e.GetValue(), wanted(e.GetFlag().Value.Type(), e.GetValue(), e.Unwrap()))
	}
	if e, ok := errors.AsType[*pflag.InvalidSyntaxError](err); ok {
		return fmt.Errorf("%q has no flag %s; write flags as --NAME or --NAME=VALUE, and -- before arguments that begin with -", cmd.CommandPath(), e.GetSpecifiedFlag())
	}
	return err
}

// flagName returns a flag as a user types it, such as "-s, --server".
func flagName(f *pflag.Flag) string {
	if f.Shorthand != "" {
		return "-" + f.Shorthand + ", --" + f.Name
	}
	return "--" + f.Name
}

// nearFlags returns the flags that a user probably meant: those that begin with the word, or the most similar one.
func nearFlags(cmd *cobra.Command, word string) (near []string) {
	if cmd.Flags().Lookup(word) != nil {
		return []string{"--" + word}
	}
	var names []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		names = append(names, f.Name)
		if len(word) > 1 && strings.HasPrefix(f.Name, word) {
			near = append(near, "--"+f.Name)
		}
	})
	if best := config.Suggest(word, names); len(near) == 0 && best != "" {
		near = []string{"--" + best}
	}
	return near
}

// wanted describes the values that a flag of this type accepts.
func wanted(kind, value string, cause error) string {
	switch kind {
	case "duration":
		if _, err := strconv.ParseFloat(value, 64); err == nil {
			if _, err := time.ParseDuration(value + "s"); err == nil {
				return fmt.Sprintf("use a duration with its unit, such as %ss or %sms", value, value)
			}
		}
		if _, err := time.ParseDuration(strings.Replace(value, "d", "h", 1)); err == nil {
			return "write days as hours, such as 24h for one day"
		}
		return "use a duration with its unit, such as 300ms, 5s or 1m30s"
	case "int", "uint64":
		if _, err := strconv.ParseInt(value, 0, 0); errors.Is(err, strconv.ErrRange) {
			return "use a smaller number"
		}
		if kind == "uint64" {
			return "use a whole number that is not negative"
		}
		return "use a whole number"
	case "float64":
		return "use a number"
	case "bool":
		return "use true or false"
	case "intSlice":
		return "use whole numbers separated by commas, such as 100,1350"
	}
	return cause.Error()
}
