// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"evensong/internal/admin"
	"evensong/internal/cli"
	"evensong/internal/cli/bench"
	"evensong/internal/server/config"
	"evensong/internal/server/host"
	"evensong/internal/server/logging"
	"evensong/internal/server/setup"
	"evensong/internal/shared/errno"
)

// newServeCommand is "evensong serve": one daemon, in the foreground. needsFile refuses to start a daemon alone because
// no file was found.
func newServeCommand(needsFile bool) *cobra.Command {
	var path string
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run a daemon",
		Long: `Run one daemon in the foreground.

The daemon reads a file in the format of spread.conf. Without a file, flags or EVENSONG_* variables give its name and its
peers. Flags take precedence over variables, variables over the file, and the file over defaults.

SIGTERM and SIGINT stop the daemon gracefully; a second signal stops it at once. SIGHUP makes it read the file again. If the
new file has errors, the daemon logs them and keeps the old settings.

Exit status: 0 graceful stop, 1 failure, 2 wrong usage, 3 wrong configuration, 4 address not available.

"evensong help configuration" explains all settings. "evensong help install" shows how to run the daemon as a service.`,
		Example: `  evensong serve -c spread.conf
  evensong serve -c spread.conf -n a         # several daemons on one machine
  evensong serve --name a --bind 10.0.0.1 --peer b=10.0.0.2 --peer c=10.0.0.3
  evensong serve --peer evensong.shop.svc    # all addresses of a host name`,
		Args: arguments(0, 0),
	}
	cmd.Flags().StringVarP(&path, "config", "c", "", "configuration `FILE` in the format of spread.conf (default: the first of "+strings.Join(config.SearchPath, ", ")+")")
	values := bindSettings(cmd)
	_ = cmd.MarkFlagFilename("config", "conf")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		c, err := config.Read(path, values, os.LookupEnv, os.Hostname)
		if problems, ok := errors.AsType[config.Problems](err); ok && problems.OnlyFlags() {
			return usage(err)
		} else if err != nil {
			return cli.Exit(cli.ExitConfig, err)
		}
		if _, ok := c.WithoutFile(); ok && needsFile && !c.HasPeers() {
			return cli.Exit(cli.ExitConfig, errors.New("no configuration file found; choose a file with -c, or create one of "+strings.Join(config.SearchPath, ", ")))
		}
		return serve(cmd.Context(), c, c.Rereader(values, os.LookupEnv, os.Hostname), cmd.ErrOrStderr())
	}
	return cmd
}

// spreadUsage is the help of the program under the name spread.
const spreadUsage = `usage: spread [-n NAME] [-c FILE] [-l y|n]
  -n NAME  be this daemon of the file
  -c FILE  the configuration file
  -l y|n   ignored: the log always has the activity (n)
`

// runSpread runs the program under the name spread, with the flags of Spread's daemon.
func runSpread(args []string, stderr io.Writer) int {
	name, path, record := "", "", "n"
	if help, err := parseSpread(args, &name, &path, &record); err != nil {
		fmt.Fprintf(stderr, "spread: %v\n%s", err, spreadUsage)
		return cli.ExitUsage
	} else if help {
		io.WriteString(stderr, spreadUsage)
		return 0
	}
	if record == "y" {
		fmt.Fprintln(stderr, "spread: ignoring -l y: the log always has connects, disconnects and changes of membership")
	}
	cmd := newServeCommand(true)
	var flags []string
	if name != "" {
		flags = append(flags, "--name", name)
	}
	if path != "" {
		flags = append(flags, "--config", path)
	}
	cmd.SetArgs(flags)
	cmd.SetErr(stderr)
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.SetFlagErrorFunc(flagMistake)
	err := cmd.ExecuteContext(context.Background())
	if err == nil {
		return 0
	}
	lastWords(stderr, fmt.Sprintf("spread: %v\n", err))
	return exitCode(err)
}

// parseSpread reads Spread's flags, which are single letters, each with its value in the next argument or after =.
func parseSpread(args []string, name, path, record *string) (help bool, err error) {
	values := map[string]*string{"-n": name, "-c": path, "-l": record}
	for len(args) > 0 {
		arg, value, given := strings.Cut(args[0], "=")
		to := values[arg]
		switch {
		case isHelpFlag(arg):
			help, args = true, args[1:]
			continue
		case to == nil:
			return false, fmt.Errorf("unknown argument %q", args[0])
		case !given && len(args) == 1:
			return false, fmt.Errorf("%s needs a value", arg)
		case !given:
			args = args[1:]
			value = args[0]
		}
		*to = value
		args = args[1:]
	}
	if *record != "y" && *record != "n" {
		return false, fmt.Errorf("-l %q: use y or n", *record)
	}
	return help, nil
}

// serve runs the daemon of a configuration until a signal. reread reads that configuration again.
func serve(ctx context.Context, c config.Config, reread func() (config.Config, error), stderr io.Writer) (err error) {
	hostName, _ := os.Hostname() // without one, %h is empty
	events, noFile := logging.Open(c.Log, hostName, stderr)
	defer func() { _ = events.Close() }() // if its file cannot be opened, it writes to standard error
	events.Starting(true)
	log := events.Logger()
	running, inFile := false, c.Log.File != "" && noFile == nil
	defer func() {
		// The caller prints the error to standard error. In the file, no start should be without an end.
		if err != nil && !running && inFile {
			log.Error("the daemon could not start", "reason", err.Error())
		}
	}()
	located, self, err := setup.Locate(ctx, c, log)
	if err == nil {
		log = setup.Named(log, located.Daemons[self.Index].Name) // before the first line: each line names its daemon
	}
	noteSource(&c, log)
	if noFile != nil {
		log.Warn("cannot open the log file; logging to standard error", "reason", noFile.Error())
	}
	if err != nil {
		return cli.Exit(cli.ExitConfig, err)
	}
	c = located
	misspelt := c.MisspeltVariables(os.Environ())
	if misspelt.Errors() > 0 {
		return cli.Exit(cli.ExitConfig, misspelt)
	}
	setup.LogWarnings(log, &c, append(misspelt, config.EtcdVariables(os.Environ())...)...)
	defer startProfile(os.Getenv(profileVariable), log)()
	h, build, err := setup.Assemble(&c, self.Index, log)
	if err != nil {
		return cli.Exit(cli.ExitConfig, err)
	}
	if h.Transport.Loss, err = lossOf(os.Getenv(lossVariable), log); err != nil {
		return cli.Exit(cli.ExitConfig, err)
	}
	h.FollowFile(&c, self.Index, reread)
	h.Admin.Level, h.Admin.LogLost = events.Level(), events.Lost
	if h.Bound, err = giveUpRights(&c, &h, events, log); err != nil {
		return cli.Exit(cli.ExitConfig, err)
	}
	watch := &manager{log: log}
	defer watch.stopping()
	h.Loading = watch.loading
	signals, stop := interrupts()
	defer stop()
	h.Reloadables = append(h.Reloadables, setup.Reloadable{
		Keys:    logKeys,
		Prepare: func(next *config.Config) (apply, discard func(), err error) { return events.Prepare(next.Log) },
	})
	hangup, stopHangups := hangups()
	defer stopHangups()
	h.Started = func(h *setup.Daemon) {
		running = true // from here on the host logs the reason for its end
		events.Starting(false)
		watch.started(h)
		service.started(c.Local.StateDir, log)
		go func() {
			for {
				select {
				case <-hangup:
					reopen(events, log)
					_, _ = h.Reload(ctx) // the outcome is in the log
				case <-h.Done():
					return
				}
			}
		}()
	}
	log.Info("starting the daemon", "proc", located.Daemons[self.Index].Name, "reason", "identified by "+self.By, "address", h.Transport.Bind.String(), "daemons", len(c.Daemons))
	if len(self.Others) > 0 {
		log.Warn("the file lists several daemons on this machine; to run several, start each with -n NAME", "reason", "this daemon could also be "+strings.Join(self.Others, ", "))
	}
	if h.StateDir == "" {
		log.Info("no state directory", "reason", "set --state-dir to keep replicated data and ring numbers across restarts")
	}
	return withStatus(setup.Run(ctx, h, build, signals))
}

// withStatus gives the error of a daemon its exit status, with advice.
func withStatus(err error) error {
	switch {
	case errno.Is(err, syscall.EADDRINUSE):
		return cli.Exit(cli.ExitBind, fmt.Errorf("%w; another program is using this address. Stop that program, or choose a different address with --listen (for clients) or --bind (for daemons)", err))
	case errno.Is(err, syscall.EADDRNOTAVAIL):
		return cli.Exit(cli.ExitBind, fmt.Errorf("%w; the address does not belong to this machine. Correct the file, --listen or --bind", err))
	case isPortForbidden(err):
		return cli.Exit(cli.ExitBind, fmt.Errorf("%w; ports below 1024 need root or CAP_NET_BIND_SERVICE. Choose a higher port with --listen (for clients) or --bind (for daemons), or start the daemon as root with --user", err))
	case errors.Is(err, host.ErrBind):
		return cli.Exit(cli.ExitBind, err)
	case errors.Is(err, host.ErrConfig):
		return cli.Exit(cli.ExitConfig, err)
	}
	return err
}

// isPortForbidden reports whether this user may not use a port. For sockets that the user may not create, the error
// itself has advice.
func isPortForbidden(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	isPort := ok && op.Op == "listen" && op.Net != "unix"
	return isPort && errors.Is(err, host.ErrBind) && errors.Is(err, syscall.EACCES)
}

// logKeys are the settings of the log, which this program applies while a daemon runs.
var logKeys = []string{"EventLogFile", "EventPriority", "DebugFlags", "EventTimeStamp", "EventPreciseTimeStamp"}

// noteSource logs the file of the configuration, and why the daemon chose it. Otherwise a daemon would silently use a
// file in the directory where it was started.
func noteSource(c *config.Config, log *slog.Logger) {
	if p, ok := c.WithoutFile(); ok {
		log.Log(context.Background(), setup.LevelOf(p), p.Text, "reason", c.Chosen)
		return
	}
	path := c.Source
	if abs, err := filepath.Abs(path); err == nil && c.FromFile() {
		path = abs
	}
	log.Info("configuration read", "file", path, "reason", c.Chosen)
}

// profileVariable names the file for a profile of the daemon's processor time. It is not a flag, because only
// developers of Evensong need it. It also works if a script starts the daemon with fixed flags.
const profileVariable = "EVENSONG_CPUPROFILE"

// startProfile writes a CPU profile to a file until stop is called. Without a path, it does nothing.
func startProfile(path string, log *slog.Logger) (stop func()) {
	end, err := bench.Profile(path)
	if err != nil {
		log.Warn("cannot write the CPU profile", "reason", err.Error())
		return func() {}
	}
	return func() {
		if err := end(); err != nil {
			log.Error("cannot write the CPU profile", "reason", err.Error())
		}
	}
}

// lossVariable names the variable that makes a daemon lose datagrams. It is neither a flag nor a setting, so that
// operators do not find it by accident.
const lossVariable = "EVENSONG_LOSS"

// lossOf returns the share of the received datagrams to drop. No text means none.
func lossOf(text string, log *slog.Logger) (float64, error) {
	if text == "" {
		return 0, nil
	}
	share, err := strconv.ParseFloat(text, 64)
	if err != nil || !(share >= 0 && share < 1) {
		return 0, fmt.Errorf("%s=%s: use a fraction that is at least 0 and less than 1", lossVariable, text)
	}
	if share > 0 {
		log.Warn("dropping datagrams at random, for a test", "reason", lossVariable+" is set", "share", share)
	}
	return share, nil
}

// reopen opens the log again, after a program has moved it and sent SIGHUP.
func reopen(events *logging.Log, log *slog.Logger) {
	if err := events.Reopen(); err != nil {
		log.Error("cannot reopen the log file; still logging to the old one", "reason", err.Error())
		return
	}
	log.Info("log file reopened", "reason", reloadRequest)
}

// giveUpRights prepares a daemon that root has started to run as DaemonUser after it has bound its sockets. It gives
// this user the files that the daemon continues to need. Nil if there is nothing to give up.
func giveUpRights(c *config.Config, h *setup.Config, events *logging.Log, log *slog.Logger) (func(sockets []string) error, error) {
	switch {
	case os.Geteuid() != 0 && c.Local.User != "":
		log.Info("the daemon keeps running as the same user", "reason", "only a daemon started by root can switch to DaemonUser")
		return nil, nil
	case os.Geteuid() != 0:
		return nil, nil
	case c.Local.User == "":
		log.Warn("the daemon keeps running as root", "reason", "DaemonUser is not set; set DaemonUser or --user to run the daemon as a different user")
		return nil, nil
	}
	rights, err := setup.FindRights(c.Local.User, c.Local.Group)
	if err != nil {
		return nil, err
	}
	if rights.Root() {
		log.Warn("the daemon keeps running as root", "reason", fmt.Sprintf("DaemonUser is %s; set a different user", c.Local.User))
		return nil, nil
	}
	// Only a directory for this purpose alone: a directory that an operator has named may have other uses.
	directory := ""
	if h.Admin.Optional {
		directory = filepath.Dir(h.Admin.Socket)
		if _, err := os.Lstat(directory); err == nil && directory != admin.Dir("") {
			directory = ""
		}
	}
	return func(sockets []string) error {
		uid, gid := rights.IDs()
		extras := []error{events.Chown(uid, gid)}
		for _, path := range sockets {
			extras = append(extras, rights.Give(path))
		}
		if directory != "" {
			extras = append(extras, rights.TakeDir(directory))
		}
		for _, err := range extras {
			if err != nil {
				log.Warn("cannot make DaemonUser the owner of a file, so the daemon cannot remove or reopen the file", "user", rights.User, "reason", err.Error())
			}
		}
		if h.StateDir != "" {
			if err := rights.Give(h.StateDir); err != nil {
				return err
			}
		}
		if err := rights.Take(); err != nil {
			return err
		}
		log.Info("the daemon has switched to another user", "user", rights.User, "uid", uid, "gid", gid)
		for _, path := range c.Files() {
			f, err := os.Open(path)
			if err == nil {
				f.Close()
			} else if errors.Is(err, fs.ErrPermission) {
				log.Warn("DaemonUser cannot read this file, so reloads will fail; let that user read the file and its directory", "file", path, "user", rights.User)
			}
		}
		return nil
	}, nil
}
