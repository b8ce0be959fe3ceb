// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"regexp"
	"strings"
)

// The daemon's texts advise the flags and commands of "evensong". A program that embeds the daemon has fields and
// methods instead. If two phrases of a table match at the same position, the earlier one wins. TestAdviceFitsEmbedders
// finds phrases that the tables lack.

// fields replaces the settings of "evensong serve".
var fields = strings.NewReplacer(
	"start all daemons with the same configuration file, or with --data-voters", setVoters,
	"the same configuration file, or the same --data-voters", "the same Config.Voters",
	"; for a single daemon: --data-voters", "; for a single daemon:",
	"--data-voters", "Config.Voters",
	"DataVoters, or Config.Voters in Go", "Config.Voters",
	"DataVoters", "Config.Voters",
	"remove all timer settings, or raise TokenTimeout", "remove or raise Config.TokenTimeout",
	"remove TokenTimeout, TimerProfile and the other timer settings, or raise TokenTimeout",
	"remove or raise Config.TokenTimeout",
	"--state-dir", "Config.StateDir",
	"--name", "Config.Name",
	"--bind", "Config.Bind",
	`create a key with "evensong config key FILE", copy the file to all machines, and set ClusterKeyFile to its path`,
	"set Config.ClusterKey",
	"--unix-socket, or none", "Config.Unix or Config.RuntimeDir",
	"--admin-socket or --runtime-dir", "Config.RuntimeDir",
	"--runtime-dir", "Config.RuntimeDir",
	"--max-clients", "Config.MaxSessions",
	"(--client-bytes)", "(Config.SessionBytes)",
	"(--client-bytes, --slow-client-stall)", "(Config.SessionBytes)",
	"(--client-hard-bytes)", "(eight times Config.SessionBytes)",
	"the daemon's --client-hard-bytes and --all-client-bytes to twice the size",
	"Config.SessionBytes to a quarter of the size, and give the daemon enough memory",
	" (--all-client-bytes)", "",
	" (--slow-client-wait)", "",
	" (--etcd-listen)", "",
	"DangerousMonitor = true in the daemon's file, or start it with --dangerous-monitor true", "Config.DangerousMonitor",
	"DangerousMonitor = true in the file", "Config.DangerousMonitor",
	`a different configuration file; compare the files with "evensong config diff", and reload the daemon that has the `+
		"old file", "other settings; restart the daemon that has the old Config",
	"copy its key file to this machine, set ClusterKeyFile", "set Config.ClusterKey to its key,",
	"copy the key file to both machines and reload both daemons", "restart one of them with the key of the other",
)

// methods replaces commands and their flags.
var methods = strings.NewReplacer(
	"To see what each choice gives up: evensong data recover --from ",
	"Save each with Daemon.Export and the option Stale. Then call Daemon.Recover from ",
	", or --from ", ", or from ",
	"evensong data bootstrap --force", "Daemon.ForceBootstrap",
	"evensong data bootstrap", "Daemon.Bootstrap",
	"evensong data recover --from ", "Daemon.Recover from ",
	"evensong data recover --empty", "Daemon.Recover with the option Empty",
	"evensong data recover", "Daemon.Recover",
	"evensong data voters add and remove", "Daemon.AddVoter and Daemon.RemoveVoter",
	"run for each new voter: evensong data voters add DAEMON", "call Daemon.AddVoter for each new voter",
	"evensong data voters add DAEMON", "Daemon.AddVoter",
	"evensong data voters add ", "Daemon.AddVoter for ",
	"evensong data voters remove ", "Daemon.RemoveVoter for ",
	"evensong data voters", "Daemon.Voters",
	"evensong data upgrade", "Daemon.UpgradeData",
	"evensong data acknowledge", "Daemon.AcknowledgeLoss",
	"evensong data export --all --stale", "Daemon.Export and the option Stale",
	`"evensong data export", and is no snapshot of etcd`,
	`an export; for a snapshot of etcd, use "evensong data import"`,
	`"evensong data export"`, "an export",
	" <FILE | evensong data import", " <FILE",
	" FILE | evensong data import", " FILE",
	`; "evensong data spaces" lists those that have`, "",
	" with evensong doctor", "",
	"evensong status", "Daemon.Status",
	"repeat the command", "repeat the call",
	"run the command on the host of ", "call it at ",
	", or name the daemon with --admin", "",
	"to export them, use --all", "to export them, leave the option Space empty",
	" --all --yes --space", " --all --yes --space", // stays, because this command has no method
	" --yes", "",
	"--stale", "the option Stale",
	"--space", "the option Space",
	"--exact", "the option Exact",
	"--replace", "the option Replace",
	"--keep", "the option Keep",
	"--edited", "the option Edited",
	"--without-users", "the option WithoutUsers",
	"--revisions", "the option Revisions",
)

// needsSocket matches the commands that must find a daemon.
var needsSocket = regexp.MustCompile(
	`evensong (status|doctor|explain|events|members|groups|monitor|kv|lock|elect|data import)`)

// advice adapts texts to the ways in which a daemon can be operated.
type advice struct {
	hasFile      bool // the daemon has the settings of "evensong serve"
	hasSocket    bool // commands can find the daemon
	namesMethods bool // the reader is the program, and not an operator with commands
}

// advice returns the advice for the daemon's log, its answers to operators, and the status of its clients.
func (cfg *Config) advice() advice {
	a := advice{hasFile: cfg.file != nil}
	a.hasSocket = a.hasFile || cfg.AdminSocket
	a.namesMethods = !a.hasSocket
	return a
}

// reword replaces the flags and commands in a text that its reader cannot use.
func (a advice) reword(text string) string {
	if !a.hasFile {
		text = fields.Replace(text)
	}
	if a.namesMethods {
		text = methods.Replace(text)
	}
	const hint = " (commands need Config.AdminSocket)"
	if !a.hasSocket && needsSocket.MatchString(text) && !strings.Contains(text, hint) {
		text += hint
	}
	return text
}

// forError returns an error with the adapted text of err, or nil.
func (a advice) forError(err error) error {
	if err == nil {
		return nil
	}
	return &advisedError{a.reword(err.Error()), err}
}

// advisedError has the reworded text of its cause.
type advisedError struct {
	text  string
	cause error
}

func (e *advisedError) Error() string { return e.text }
func (e *advisedError) Unwrap() error { return e.cause }
