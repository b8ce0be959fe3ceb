// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os/signal"
	"strconv"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"evensong/client"
	"evensong/internal/cli"
	"evensong/internal/cli/bench"
	"evensong/internal/cli/flood"
)

// floodRun holds the flags of "evensong flood".
type floodRun struct {
	config                flood.Config
	service               func() (client.Service, error)
	session               *sessionFlags
	output                string
	receiveOnly, sendOnly bool
	long                  longFlood
}

// newFloodCommand is "evensong flood".
func newFloodCommand() *cobra.Command {
	var r floodRun
	cmd := &cobra.Command{
		Use:   "flood",
		Short: "Send at full speed, and measure throughput and latency",
		Long: `Send messages as fast as the cluster accepts them, and print throughput and latency.

Each sender keeps at most --window messages in flight. With several senders, sending starts when all have joined. No
sender gets further ahead of the slowest receiver than its window. Repeat --server to spread the senders over several
daemons.

With --for, the command runs for a time or until Ctrl-C. It prints the throughput at intervals, checks every message,
and ends with the report of "evensong bench". For this report, it asks the daemons for their CPU time and system calls
(--admin).

` + reachHelp + "\n\n" + sessionHelp,
		Example: `  evensong flood
  evensong flood --messages 100000 --bytes 200 --service safe
  evensong flood -s 4803@a -s 4803@b -s 4803@c
  evensong flood --members 2       # on two machines: starts with both
  evensong flood --receive-only    # in one terminal
  evensong flood --send-only       # then in another
  evensong flood --for 8h --rate 5000 --every 1m --html night.html
  evensong flood -o json | jq .received.messages_per_second`,
		Args: arguments(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error { return r.run(cmd) },
	}
	r.bind(cmd)
	return cmd
}

func (r *floodRun) bind(cmd *cobra.Command) {
	c := &r.config
	r.service = bindService(cmd, "agreed")
	f := cmd.Flags()
	bindServers(cmd, &c.Servers)
	f.StringVar(&c.Group, "group", flood.DefaultGroup, "`GROUP` to send to")
	f.IntVarP(&c.Messages, "messages", "m", flood.DefaultMessages, "send `N` messages from each sender")
	f.IntVarP(&c.Bytes, "bytes", "b", flood.DefaultBytes, "size of a message: `BYTES` from 0 to "+strconv.Itoa(flood.MaxBytes)+", or to the daemon's limit at an evensong:// address")
	f.IntVar(&c.Window, "window", flood.DefaultWindow, "maximum `MESSAGES` in flight for each sender")
	f.IntVar(&c.Sessions, "senders", 0, "open `N` sessions (default: one for each --server)")
	f.IntVar(&c.Members, "members", 0, "start when the group has `N` members, including those of other programs")
	f.BoolVar(&r.receiveOnly, "receive-only", false, "only receive. Stop after --messages messages; with --members, stop when all senders have finished")
	f.BoolVar(&r.sendOnly, "send-only", false, "only send; do not join the group")
	bindOutput(cmd, &r.output)
	cmd.MarkFlagsMutuallyExclusive("receive-only", "send-only")
	completeNoFiles(cmd, "group", "messages", "bytes", "window", "senders", "members")
	zeroIsFine(cmd, "bytes")
	r.long.bind(cmd)
	f.Lookup("timeout").Usage = "time out a connection, or a request to a daemon, after this `DURATION`"
	r.session = bindSession(cmd, &c.Session, "")
}

func (r *floodRun) run(cmd *cobra.Command) (err error) {
	c, f := &r.config, cmd.Flags()
	if c.Service, err = r.service(); err != nil {
		return err
	}
	switch {
	case r.receiveOnly:
		c.Direction = flood.ReceiveOnly
	case r.sendOnly:
		c.Direction = flood.SendOnly
	}
	r.session.read(cmd)
	if err := c.Validate(); err != nil {
		return usage(err)
	}
	r.long.reach.ready(cmd)
	c.Session.Timeout = r.long.reach.reach.Timeout
	if f.Changed("for") {
		return r.long.run(cmd, *c, r.output)
	}
	for _, name := range []string{"rate", "groups", "every", "html", "admin", "runtime-dir", "admin-token-file", "admin-tls", "admin-ca"} {
		if f.Changed(name) {
			return usage(fmt.Errorf("--%s needs --for DURATION", name))
		}
	}
	report, err := runFlood(cmd, *c)
	if err != nil {
		return err
	}
	return writeReport(cmd, report, r.output)
}

// longFlood holds the flags of a flood that runs for a time.
type longFlood struct {
	length, every time.Duration
	rate, html    string
	groups        int
	reach         adminFlags
}

func (l *longFlood) bind(cmd *cobra.Command) {
	f := cmd.Flags()
	f.DurationVar(&l.length, "for", 0, "run for this `DURATION`, or until Ctrl-C")
	f.StringVar(&l.rate, "rate", "max", "with --for: `RATE` of all senders together, in messages per second, or max")
	f.IntVar(&l.groups, "groups", 1, "with --for: send to `N` groups in turn")
	f.DurationVar(&l.every, "every", 10*time.Second, "with --for: print the throughput every `DURATION`")
	f.StringVar(&l.html, "html", "", "with --for: write plots to this HTML `FILE`")
	example(cmd, "for", "8h")
	l.reach.bind(cmd)
	for _, other := range []string{"messages", "members", "group", "receive-only", "send-only"} {
		cmd.MarkFlagsMutuallyExclusive("for", other)
	}
	completeNoFiles(cmd, "for", "rate", "groups", "every")
	_ = cmd.MarkFlagFilename("html", "html")
}

// run sends for a time. After the first Ctrl-C, it stops early and prints its report.
func (l *longFlood) run(cmd *cobra.Command, fc flood.Config, output string) error {
	rate, err := bench.ParseRate(l.rate)
	if err != nil {
		return usage(err)
	}
	c := bench.Config{
		Session: fc.Session, Servers: fc.Servers, Services: []client.Service{fc.Service}, Bytes: []int{fc.Bytes},
		Senders: cmp.Or(fc.Sessions, len(fc.Servers), 1), Groups: l.groups, Window: fc.Window, Time: l.length,
		Rates: []bench.Rate{rate}, Warm: bench.DefaultWarm, Reach: l.reach.reach,
	}
	if err := c.Validate(); err != nil {
		return usage(err)
	}
	ctx, stop := interruptible(cmd)
	defer stop()
	c.Stop = ctx.Done()
	say, clearLine := progressLine(cmd.ErrOrStderr())
	lines := floodLines{every: l.every, receivers: c.Senders}
	c.Progress = func(p bench.Progress) {
		if text := lines.line(p, time.Now()); text != "" && output == "table" {
			clearLine()
			fmt.Fprint(cmd.OutOrStdout(), text)
		}
		say("%s", progressText(p))
	}
	return reportBench(cmd, l.html, output, func() (*bench.Report, error) {
		defer clearLine()
		return bench.Run(context.WithoutCancel(ctx), c)
	})
}

// floodLines writes the lines of a flood that runs for a time.
type floodLines struct {
	every     time.Duration
	receivers int
	lines     int
	received  uint64    // messages up to the last line, including the warm-up
	at        time.Time // time of the last line; zero before the first message
}

// line returns the next line if one is due, or an empty text. It has the rate since the line before. The first line
// omits the messages of the warm-up.
func (l *floodLines) line(p bench.Progress, now time.Time) (text string) {
	if p.Elapsed > 0 && p.Elapsed >= time.Duration(l.lines+1)*l.every {
		rate := p.Rate // since the last call, for the first line
		if !l.at.IsZero() {
			rate = float64(p.Received-l.received) / float64(l.receivers) / now.Sub(l.at).Seconds()
		}
		text = fmt.Sprintf("%8.1f s  %10.0f messages/s for each receiver\n", p.Elapsed.Seconds(), rate)
		l.lines++
	}
	if text != "" || l.at.IsZero() || p.Elapsed <= 0 {
		l.received, l.at = p.Received, now
	}
	return text
}

// runFlood runs a flood, and shows progress on a terminal. It also prints without a terminal that it waits for members,
// because that can take for ever.
func runFlood(cmd *cobra.Command, c flood.Config) (*flood.Report, error) {
	ctx, stop := interruptible(cmd)
	defer stop()
	e := cmd.ErrOrStderr()
	say, clearLine := progressLine(e)
	c.Started = func([]string) { say("waiting for the first message") }
	c.Progress = func(sent, received, total int) { say("sent %d of %d, received %d", sent, total, received) }
	var mu sync.Mutex // guards missing
	missing := ""
	c.Waiting = func(there, wanted int) {
		mu.Lock()
		defer mu.Unlock()
		if there == wanted {
			missing = ""
			return
		}
		missing = fmt.Sprintf("%d of %d members in group %s", there, wanted, c.Group)
		text := fmt.Sprintf("waiting: %s; start the others, for example another \"flood --members %d\"", missing, wanted)
		if say("%s", text); !isTerminal(e) {
			fmt.Fprintln(e, text)
		}
	}
	r, err := flood.Run(ctx, c)
	clearLine()
	if err != nil && ctx.Err() != nil {
		mu.Lock()
		defer mu.Unlock()
		if missing != "" {
			return nil, errors.New("interrupted with " + missing)
		}
		return nil, errors.New("interrupted")
	}
	return r, err
}

// spflooderBytes is the maximum message size of Spread's program.
const spflooderBytes = 100000

// spflooderUsage is the help of the program under the name spflooder.
const spflooderUsage = `usage: spflooder [-u name] [-s address] [-m messages] [-b bytes] [-ro | -wo] [-n members]
  -u name      private name, 1 to 10 characters, longer at evensong:// (flooder)
  -s address   daemon: port (this machine), port@host, host:port or unix:/path (4803);
               evensong:// in front selects the Evensong protocol,
               evensongs:// adds TLS
  -m messages  how many to send, or with -ro to receive (10000)
  -b bytes     size of a message, 1 to 100000 (1000)
  -ro          only receive
  -wo          only send: do not join the group, do not wait
  -n members   wait until the group has this number of members, at most 100
` + tlsEnvUsage

// runSpflooder runs the program under the name spflooder, with the flags and lines of Spread's program. It adds a line
// with the rate. args does not contain the program's name. It returns the exit status.
func runSpflooder(args []string, stdout, stderr io.Writer) int {
	c := flood.Config{Session: cli.Options{Address: client.DefaultAddress, Name: "flooder", Timeout: cli.DefaultTimeout, TLS: tlsFromEnv()}}
	if help, err := parseSpflooder(args, &c); err != nil {
		fmt.Fprintf(stderr, "spflooder: %v\n%s", err, spflooderUsage)
		return cli.ExitUsage
	} else if help {
		io.WriteString(stdout, spflooderUsage)
		return 0
	}
	verb := "sent"
	if c.Direction == flood.ReceiveOnly {
		verb = "received"
	}
	var mu sync.Mutex
	say := func(format string, a ...any) {
		mu.Lock()
		defer mu.Unlock()
		fmt.Fprintf(stdout, format, a...)
	}
	c.Started = func(names []string) {
		say("flooder: starting as %s at %s: %d messages of %d bytes, group %s\n", names[0], c.Session.Address, c.Messages, c.Bytes, flood.DefaultGroup)
	}
	c.Step = func(n int) { say("flooder: %s %d messages\n", verb, n) }
	c.Waiting = func(there, wanted int) {
		say("flooder: %d of %d members in group %s\n", there, wanted, flood.DefaultGroup)
	}
	ctx, stop := signal.NotifyContext(context.Background(), terminationSignals...)
	defer stop()
	r, err := flood.Run(ctx, c)
	if err != nil {
		return failed("spflooder", err, stderr)
	}
	total := r.Sent.Messages
	if c.Direction == flood.ReceiveOnly {
		total = r.Received.Messages
	}
	say("flooder: completed, %d messages of %d bytes %s\n", total, c.Bytes, verb)
	if err := r.Write(stdout); err != nil {
		return failed("spflooder", err, stderr)
	}
	return 0
}

// parseSpflooder reads Spread's flags into c.
func parseSpflooder(args []string, c *flood.Config) (help bool, err error) {
	c.Messages, c.Bytes = flood.DefaultMessages, flood.DefaultBytes
	texts := map[string]*string{"-u": &c.Session.Name, "-s": &c.Session.Address}
	numbers := map[string]struct {
		value    *int
		from, to int
	}{"-m": {&c.Messages, 1, 1 << 30}, "-b": {&c.Bytes, 1, spflooderBytes}, "-n": {&c.Members, 1, flood.MaxMembers}}
	directions := map[string]flood.Direction{"-ro": flood.ReceiveOnly, "-wo": flood.SendOnly}
	others := []string{"-u", "-s", "-m", "-b", "-n"}
	help, err = scanFlags(args, []string{"-ro", "-wo"}, others, func(flag, value string) error {
		switch number := numbers[flag]; {
		case texts[flag] != nil:
			*texts[flag] = value
		case number.value != nil:
			n, err := strconv.Atoi(value)
			if err != nil || n < number.from || n > number.to {
				return fmt.Errorf("%s %s: use a number from %d to %d", flag, value, number.from, number.to)
			}
			*number.value = n
		case c.Direction != flood.Both && c.Direction != directions[flag]:
			return errors.New("-ro and -wo cannot be combined")
		default:
			c.Direction = directions[flag]
		}
		return nil
	})
	if err == nil && !help && c.Direction == flood.SendOnly && c.Members > 0 {
		return false, errors.New("-n and -wo cannot be combined: with -wo the program does not join the group")
	}
	return help, err
}
