// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"unicode"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"evensong/client"
	"evensong/internal/cli"
	"evensong/internal/cli/monitor"
	"evensong/internal/cli/user"
	"evensong/internal/shared/termsafe"
)

// Environment variables of the commands that open a session; a flag wins over them.
const (
	envServer   = "EVENSONG_SERVER"
	envUser     = "EVENSONG_USER"
	envPassword = "EVENSONG_PASSWORD"
	envCA       = "EVENSONG_CA"
	envCert     = "EVENSONG_CERT"
	envKey      = "EVENSONG_KEY"
)

// sessionHelp is the paragraph about these variables in the help of the commands.
const sessionHelp = `The variables ` + envServer + `, ` + envUser + `, ` + envPassword + `, ` + envCA + `, ` + envCert + ` and
` + envKey + ` set the flags of the same names. Flags take precedence. The last three apply only to TLS.

Exit status: 0 success, 1 daemon not reached or session lost, 2 wrong usage, 5 refused by the daemon.`

// addressHelp and nameHelp describe the values of -s and -u, in both client protocols.
const (
	addressHelp = "PORT (this machine), HOST, HOST:PORT, PORT@HOST or unix:/PATH. Prefix evensong:// for the Evensong protocol, or evensongs:// for TLS as well"
	nameHelp    = "1 to 10 characters from $ to ~. With evensong://, at most 253 bytes of UTF-8 without #, together with the daemon's name"
)

// sessionFlags are the flags of commands that open a session with a daemon.
type sessionFlags struct {
	o         *cli.Options
	isDefault bool // the user has named no daemon, and read has found no embedded one
}

// bindSession adds the flags to a command. name is the private name if none is given; empty lets the daemon invent one.
func bindSession(cmd *cobra.Command, o *cli.Options, name string) *sessionFlags {
	f := cmd.Flags()
	if f.Lookup("server") == nil { // a command may take several
		f.StringSliceP("server", "s", []string{client.DefaultAddress}, "`ADDRESS` of the daemon, repeatable: the client uses the first daemon that accepts the session. Write "+addressHelp)
		completeNoFiles(cmd, "server")
	}
	text := "private `NAME` of this client, unique at the daemon: " + nameHelp
	if name == "" {
		text += " (default: chosen by the daemon)"
	}
	f.StringVarP(&o.Name, "user", "u", name, text)
	if o.Named = name != ""; o.Named {
		f.BoolVarP(&o.Random, "random", "r", false, "let the daemon choose the private name")
	}
	f.StringVarP(&o.Login, "login", "n", "", "login `NAME` for password authentication")
	f.StringVarP(&o.Password, "password", "p", "", "`PASSWORD` for that login; other users of this machine can see the flag, but not "+envPassword)
	f.BoolVarP(&o.Verbose, "verbose", "v", false, "show protocol error codes and underlying errors")
	f.BoolVar(&o.TLS.Use, "tls", false, "use TLS for all addresses, even without evensongs://")
	f.StringVar(&o.CA, "ca", "", "`FILE` (PEM) with the certificate authorities to trust (default: the system's authorities)")
	f.StringVar(&o.Cert, "cert", "", "`FILE` (PEM) with the client certificate, for daemons that require one")
	f.StringVar(&o.Key, "key", "", "`FILE` (PEM) with the key of that certificate")
	completeNoFiles(cmd, "user", "login", "password")
	if f.Lookup("timeout") == nil { // a command may need the word for more than connecting
		f.DurationVar(&o.Timeout, "timeout", cli.DefaultTimeout, "time out a connection after this `DURATION`")
		completeNoFiles(cmd, "timeout")
	}
	return &sessionFlags{o: o}
}

// read takes the values of missing flags from the environment. Call it when the command runs.
func (s *sessionFlags) read(cmd *cobra.Command) {
	if list, err := cmd.Flags().GetStringSlice("server"); err == nil {
		s.o.Address = strings.Join(list, ",")
	}
	fromEnv(cmd, "server", envServer, &s.o.Address)
	if os.Getenv(envServer) == "" && !cmd.Flags().Changed("server") {
		s.findEmbedded(cmd)
	}
	fromEnv(cmd, "user", envUser, &s.o.Name)
	fromEnv(cmd, "password", envPassword, &s.o.Password)
	s.o.Implied = true
	for _, name := range []string{"ca", "cert", "key"} {
		s.o.Implied = s.o.Implied && !cmd.Flags().Changed(name)
	}
	fromEnv(cmd, "ca", envCA, &s.o.CA)
	fromEnv(cmd, "cert", envCert, &s.o.Cert)
	fromEnv(cmd, "key", envKey, &s.o.Key)
}

// checkDaemon refuses the default address if the user may mean another daemon of this machine. Call it after read.
func (s *sessionFlags) checkDaemon(ctx context.Context) error {
	if !s.isDefault {
		return nil
	}
	err := monitor.Reach{Dir: os.Getenv(envRuntimeDir)}.CheckDefault(ctx, client.DefaultAddress)
	if err != nil && !cli.IsListening(client.DefaultAddress) {
		return nil // the attempt to connect gives the better error
	}
	return err
}

// findEmbedded replaces the default address by that of an embedded daemon, if that is the only daemon of this machine,
// or of the runtime directory that the user has named.
func (s *sessionFlags) findEmbedded(cmd *cobra.Command) {
	hasDefault := func() bool { return cli.IsListening(client.DefaultAddress) }
	address, err := monitor.Reach{Dir: os.Getenv(envRuntimeDir)}.Embedded(cmd.Context(), hasDefault)
	if err != nil {
		cmd.PrintErrln(termsafe.Escape(err.Error())) // the command continues with the default address
	}
	if address == "" {
		s.isDefault = true
		return
	}
	s.o.Address = address
	if isTerminal(cmd.ErrOrStderr()) {
		cmd.PrintErrln("using the embedded daemon at", termsafe.Escape(address))
	}
}

// fit selects the Evensong protocol if a name is too long for the Spread protocol, or has letters that are not ASCII.
// Otherwise the address decides.
func (s *sessionFlags) fit(groups ...string) {
	long := func(name string, most int) bool {
		return len(name) > most || strings.ContainsFunc(name, func(r rune) bool { return r > unicode.MaxASCII })
	}
	s.o.Long = long(s.o.Name, client.MaxPrivateName) || slices.ContainsFunc(groups, func(group string) bool {
		if private, ok := strings.CutPrefix(group, "#"); ok { // a client
			name, _, _ := strings.Cut(private, "#")
			return long(name, client.MaxPrivateName)
		}
		return long(group, client.MaxGroupName)
	})
	if s.o.Long {
		s.o.Address = cli.NativeAddress(s.o.Address)
	}
}

// tlsFromEnv returns the settings for TLS of the programs under Spread's names, which have no flags for it.
func tlsFromEnv() cli.TLS {
	return cli.TLS{CA: os.Getenv(envCA), Cert: os.Getenv(envCert), Key: os.Getenv(envKey), Implied: true}
}

// tlsEnvUsage is the paragraph about TLS in the help of these programs.
const tlsEnvUsage = `Environment, for TLS: ` + envCA + ` is a file with the authorities to trust, ` + envCert + ` and
` + envKey + ` are files with the client certificate and its key.
`

// fromEnv takes an environment variable for a flag that was not given.
func fromEnv(cmd *cobra.Command, flag, variable string, value *string) {
	if v, ok := os.LookupEnv(variable); ok && !cmd.Flags().Changed(flag) {
		*value = v
	}
}

// interruptible returns the command's context, which also ends at SIGINT or SIGTERM. A second signal ends the program
// at once. The caller must call stop.
func interruptible(cmd *cobra.Command) (ctx context.Context, stop func()) {
	ctx, stop = signal.NotifyContext(cmd.Context(), terminationSignals...)
	context.AfterFunc(ctx, stop)
	return ctx, stop
}

// unlessStopped returns err, or nil if err only reports the end of ctx. Ctrl-C is an orderly end of a conversation.
func unlessStopped(ctx context.Context, err error) error {
	if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		return nil
	}
	return err
}

// fileOf returns the file that w writes to, also through termsafe.Writer.
func fileOf(w any) (f *os.File, ok bool) {
	if p, wraps := w.(interface{ Unwrap() io.Writer }); wraps {
		w = p.Unwrap()
	}
	f, ok = w.(*os.File)
	return f, ok
}

// isTerminal reports whether w is a terminal.
func isTerminal(w any) bool {
	f, ok := fileOf(w)
	return ok && term.IsTerminal(int(f.Fd()))
}

// colorful reports whether to write colors to w: it is a terminal, and NO_COLOR is not set.
func colorful(w io.Writer) bool { return isTerminal(w) && os.Getenv("NO_COLOR") == "" }

// bindOutput adds --output to a command, which checks the value before it runs.
func bindOutput(cmd *cobra.Command, output *string) {
	cmd.Flags().StringVarP(output, "output", "o", "table", "output `FORMAT`: table or json")
	completeWords(cmd, "output", "table", "json")
	cmd.PreRunE = func(*cobra.Command, []string) error {
		*output = cmp.Or(*output, "table")
		if *output != "table" && *output != "json" {
			return usage(fmt.Errorf("-o %q: use table or json", *output))
		}
		return nil
	}
}

// bindService adds --service to a command. Call parse when the command runs.
func bindService(cmd *cobra.Command, initial string) (parse func() (client.Service, error)) {
	name := cmd.Flags().String("service", initial, "delivery `SERVICE`: unreliable, reliable, fifo, causal, agreed or safe")
	completeWords(cmd, "service", user.ServiceNames...)
	return func() (client.Service, error) {
		service, err := user.ParseService(*name)
		if err != nil {
			return 0, usage(err)
		}
		return service, nil
	}
}

// failed prints why a program under one of Spread's names has failed, and returns its exit status.
func failed(program string, err error, stderr io.Writer) int {
	text := strings.ReplaceAll(termsafe.Escape(err.Error()), "\n", "\n"+program+": ")
	fmt.Fprintf(stderr, "%s: %s\n", program, text)
	return exitCode(err)
}

// usage gives err the exit status for wrong usage.
func usage(err error) error { return cli.Exit(cli.ExitUsage, err) }

// groupArgs checks that a command has at least n arguments, the first of which are groups.
func groupArgs(n int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) < n {
			return fmt.Errorf("name at least one group; usage: %s", cmd.UseLine())
		}
		return nil
	}
}
