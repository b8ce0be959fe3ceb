// SPDX-License-Identifier: Apache-2.0

package advice

// A Phrase is a remedy with a wording for commands and one for Go.
type Phrase struct {
	needs         Reader // readers with this property get inGo
	command, inGo string
}

// For returns the wording for a reader.
func (p Phrase) For(r Reader) string {
	if r&p.needs != 0 {
		return p.inGo
	}
	return p.command
}

// String returns the wording for commands.
func (p Phrase) String() string { return p.command }

func method(command, inGo string) Phrase { return Phrase{Methods, command, inGo} }

// Command returns the phrase for a command that must find the daemon, and has no method.
func Command(command string) Phrase {
	return Phrase{NoSocket, command, command + " (commands need Config.AdminSocket)"}
}

// Operations on the cluster.
var (
	TheCommand = method("the command", "the call")
	Upgrade    = method("evensong data upgrade", "Daemon.UpgradeData")
)

// Backups.
var (
	Edited       = method("--edited", "the option Edited")
	Exact        = method("--exact", "the option Exact")
	Keep         = method("--keep", "the option Keep")
	Replace      = method("--replace", "the option Replace")
	Revisions    = method("--revisions", "the option Revisions")
	Space        = method("--space", "the option Space")
	Stale        = method("--stale", "the option Stale")
	WithoutUsers = method("--without-users", "the option WithoutUsers")
	TheFlag      = method("the flag", "the option")

	AllSpaces     = method("use --all", "leave the option Space empty")
	AnExport      = method(`"evensong data export"`, "an export")
	AsRoot        = method("run the command as root on a daemon's host, at its Unix socket", "run the program as root")
	ExportToFile  = method("export with -f FILE", "export directly to a file")
	IntoImport    = method(" | evensong data import", "")
	ListSpaces    = method(`; "evensong data spaces" lists those that have`, "")
	ReadDirectory = method(", or read its state directory with --dir", "")
	MaxMessage    = Phrase{Fields, "--max-message and ", ""}

	NoSnapshot = method(", and is no snapshot of etcd",
		`; for a snapshot of etcd, use "evensong data import" (commands need Config.AdminSocket)`)
	FinishImport = method("repeat the import as root on a daemon's host, at its Unix socket. "+
		"From elsewhere, add --login root, with the password that etcd's user root has in the file",
		"repeat the import in a program that runs as root")
)
