// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"evensong/client"
	"evensong/internal/cli"
	"evensong/internal/cli/bench"
	"evensong/internal/cli/monitor"
	"evensong/internal/cli/timing"
	"evensong/internal/cli/udptest"
	"evensong/internal/cli/user"
	"evensong/internal/shared/durable"
)

// benchRun holds the flags of "evensong bench".
type benchRun struct {
	config          bench.Config
	session         *sessionFlags
	reach           adminFlags
	services, rates []string
	html, profile   string
	ring            int
}

// newBenchCommand is "evensong bench".
func newBenchCommand() *cobra.Command {
	var b benchRun
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Measure throughput, latency, CPU, view changes and links",
		Long: `Measure the throughput, latency and CPU time of a cluster. The last line summarizes all results.

By default, one session per daemon sends and receives Agreed messages of 1350 bytes: two seconds at the highest rate, then two seconds at
half of that rate. Then the benchmark finds the highest rate at which 99 % of the messages take at most 1 ms (--p99).
With several values, it measures each combination of --service, --bytes and --rate.

At the rate max, each sender keeps --window messages in flight. At other rates, senders follow a schedule, and latency counts
from the time at which a message was due. Every sender also receives.

The benchmark asks the daemons for their CPU time, system calls and retransmissions (--admin). --ring starts temporary daemons
on this machine.

` + reachHelp + "\n\n" + sessionHelp,
		Example: `  evensong bench
  evensong bench --ring 3 --html report.html
  evensong bench --ring 3 --profile profiles    # shows where the time goes
  evensong bench --bytes 100,1350,8192 --service agreed,safe --rate max,10000
  evensong bench -s 4803@a -s 4803@b --receivers 4 --groups 10 --time 30s
  evensong bench -s 4803@db1 -o json | jq .runs[0].messages.per_second
  evensong bench membership --size 20
  evensong bench link recv`,
		Args: knownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := b.check(cmd); err != nil {
				return err
			}
			return b.run(cmd)
		},
	}
	b.bind(cmd)
	cmd.AddCommand(newMembershipCommand(), newLinkCommand(), newRingDaemonCommand())
	return cmd
}

func (b *benchRun) bind(cmd *cobra.Command) {
	c, f := &b.config, cmd.Flags()
	bindServers(cmd, &c.Servers)
	f.StringSliceVar(&b.services, "service", []string{"agreed"}, "delivery `SERVICES`: unreliable, reliable, fifo, causal, agreed or safe; separate several with commas")
	f.IntSliceVarP(&c.Bytes, "bytes", "b", []int{bench.DefaultBytes}, "message `SIZES` in bytes, at least "+strconv.Itoa(bench.MinBytes)+"; separate several with commas")
	f.StringSliceVar(&b.rates, "rate", []string{"max", "50%"}, "`RATES` of all senders together: max, messages per second, or a share of max such as 50%")
	f.DurationVar(&c.P99, "p99", bench.DefaultP99, "find the highest rate whose 99th percentile stays within this `DURATION`; 0 skips this, and so does --rate without --p99")
	f.IntVar(&c.Senders, "senders", 0, "`N` sessions that send and receive (default: one for each daemon)")
	f.IntVar(&c.Receivers, "receivers", 0, "`N` additional sessions that only receive")
	f.IntVar(&c.Groups, "groups", 1, "join `N` groups, and send to them in turn")
	f.IntVar(&c.Window, "window", bench.DefaultWindow, "maximum `MESSAGES` in flight for each sender, with --rate max")
	f.DurationVar(&c.Time, "time", bench.DefaultTime, "measure each combination for this `DURATION`")
	f.DurationVar(&c.Warm, "warm", bench.DefaultWarm, "warm up for this `DURATION` before each measurement")
	f.IntVar(&b.ring, "ring", 0, "start `N` temporary daemons on this machine, and measure them")
	f.StringVar(&b.html, "html", "", "write plots to this HTML `FILE`")
	f.StringVar(&b.profile, "profile", "", "write CPU profiles of the sessions, and of the daemons of --ring, to the directory `DIR`")
	completeNoFiles(cmd, "bytes", "senders", "receivers", "groups", "window", "time", "warm", "ring", "p99")
	completeWords(cmd, "service", user.ServiceNames...)
	completeWords(cmd, "rate", "max", "50%")
	_ = cmd.MarkFlagFilename("html", "html")
	_ = cmd.MarkFlagDirname("profile")
	zeroIsFine(cmd, "receivers", "warm", "p99")
	b.reach.bind(cmd)
	f.Lookup("timeout").Usage = "time out a connection, or a request to a daemon, after this `DURATION`"
	b.reach.bindOutput(cmd)
	b.session = bindSession(cmd, &c.Session, "")
	cmd.MarkFlagsMutuallyExclusive("ring", "server")
	cmd.MarkFlagsMutuallyExclusive("ring", "admin")
}

// check completes the configuration from the flags.
func (b *benchRun) check(cmd *cobra.Command) error {
	c := &b.config
	b.reach.ready(cmd)
	c.Session.Timeout, c.Reach = b.reach.reach.Timeout, b.reach.reach
	for _, name := range b.services {
		service, err := user.ParseService(name)
		if err != nil {
			return usage(err)
		}
		c.Services = append(c.Services, service)
	}
	for _, text := range b.rates {
		rate, err := bench.ParseRate(text)
		if err != nil {
			return usage(err)
		}
		c.Rates = append(c.Rates, rate)
	}
	if b.ring > bench.MaxRing {
		return usage(fmt.Errorf("--ring %d: use 1 to %d", b.ring, bench.MaxRing))
	}
	if cmd.Flags().Changed("rate") && !cmd.Flags().Changed("p99") {
		c.P99 = 0
	}
	if err := c.Validate(); err != nil {
		return usage(err)
	}
	b.session.read(cmd)
	return nil
}

func (b *benchRun) run(cmd *cobra.Command) error {
	ctx, stop := interruptible(cmd)
	defer stop()
	return reportBench(cmd, b.html, b.reach.output, func() (*bench.Report, error) {
		say, clearLine := progressLine(cmd.ErrOrStderr())
		defer clearLine()
		r, err := b.measure(ctx, cmd.ErrOrStderr(), say)
		if err != nil && ctx.Err() != nil {
			err = errors.New("interrupted")
		}
		return r, err
	})
}

// measure runs the benchmark, with its own daemons if --ring is set. After an error, the report has the complete loads,
// and is nil without any.
func (b *benchRun) measure(ctx context.Context, stderr io.Writer, say func(string, ...any)) (*bench.Report, error) {
	c, sessions := b.config, ""
	if b.profile != "" {
		dir, err := filepath.Abs(b.profile)
		if err == nil {
			err = os.MkdirAll(dir, 0o755)
		}
		if err != nil {
			return nil, err
		}
		b.profile, sessions = dir, filepath.Join(dir, "sessions.pprof")
	}
	if b.ring > 0 {
		say("starting %d daemons", b.ring)
		r, err := bench.StartRing(ctx, b.ring, b.profile, ringDaemon(stderr))
		if err != nil {
			return nil, fmt.Errorf("start the temporary daemons: %w", err)
		}
		defer r.Close()
		c.Servers, c.Reach = r.Servers, monitor.Reach{Admin: r.Admin}
	}
	stop, err := bench.Profile(sessions)
	if err != nil {
		return nil, err
	}
	c.Progress = func(p bench.Progress) { say("%s", progressText(p)) }
	r, err := bench.Run(ctx, c)
	return r, errors.Join(err, stop())
}

// bindServers adds --server for commands that spread their sessions over several daemons.
func bindServers(cmd *cobra.Command, servers *[]string) {
	cmd.Flags().StringSliceVarP(servers, "server", "s", nil, "`ADDRESS` of a daemon: "+addressHelp+"; repeatable (default: "+client.DefaultAddress+")")
	completeNoFiles(cmd, "server")
}

// reportBench calls measure, prints its report, and writes the page unless html is empty. A report can come with an
// error.
func reportBench(cmd *cobra.Command, html, output string, measure func() (*bench.Report, error)) error {
	var r *bench.Report
	var failure error
	err := writePage(html, func(page io.Writer) error {
		r, failure = measure()
		if r == nil {
			return failure
		}
		return r.HTML(page)
	})
	if r == nil {
		return err
	}
	return errors.Join(failure, err, writeReport(cmd, r, output))
}

// writePage opens the file of a page before it calls write, so that an error appears before the measurement. The page
// of an earlier run stays until the new one is complete.
func writePage(path string, write func(io.Writer) error) error {
	if path == "" {
		return write(io.Discard)
	}
	if old, err := os.Stat(path); err != nil || old.Mode().IsRegular() {
		return durable.Replace(path, path+".part", 0o666, func(f *os.File) error { return write(f) })
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0) // a pipe or a device; a directory is refused
	if err != nil {
		return err
	}
	return errors.Join(write(f), f.Close())
}

// writeReport prints a report as JSON or as text.
func writeReport(cmd *cobra.Command, r interface{ Write(io.Writer) error }, output string) error {
	if output == "json" {
		return cli.WriteJSON(cmd.OutOrStdout(), r)
	}
	return r.Write(cmd.OutOrStdout())
}

// progressLine shows progress in one line of a terminal. It prints nothing elsewhere.
func progressLine(w io.Writer) (say func(format string, a ...any), clearLine func()) {
	if !isTerminal(w) {
		return func(string, ...any) {}, func() {}
	}
	return func(format string, a ...any) { fmt.Fprintf(w, "\r\x1b[K"+format, a...) }, func() { io.WriteString(w, "\r\x1b[K") }
}

// progressText describes the state of a benchmark.
func progressText(p bench.Progress) string {
	if p.Elapsed < 0 {
		return p.Load + ": warming up"
	}
	return fmt.Sprintf("%s: %.1f s of %.1f s, %.0f messages/s for each receiver", p.Load, min(p.Elapsed, p.Total).Seconds(), p.Total.Seconds(), p.Rate)
}

// ringDaemon returns the command for one daemon of a temporary ring.
func ringDaemon(stderr io.Writer) func() *exec.Cmd {
	return func() *exec.Cmd {
		program, err := os.Executable()
		if err != nil {
			program = os.Args[0]
		}
		cmd := exec.Command(program, "bench", ringDaemonName)
		cmd.Args[0], cmd.Stderr = "evensong", stderr // this program may run under another name
		return cmd
	}
}

const ringDaemonName = "ring-daemon"

// newRingDaemonCommand runs one daemon of a temporary ring, which ends with its input. It is for StartRing only.
func newRingDaemonCommand() *cobra.Command {
	return &cobra.Command{
		Use:    ringDaemonName,
		Short:  "One daemon of a temporary ring",
		Hidden: true,
		Args:   arguments(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			signal.Ignore(os.Interrupt) // the parent handles Ctrl-C, and closes the input
			// The report has the warnings, for example about a busy machine.
			log := slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), &slog.HandlerOptions{Level: slog.LevelError}))
			return bench.Daemon(cmd.InOrStdin(), cmd.OutOrStdout(), log)
		},
	}
}

// newMembershipCommand is "evensong bench membership".
func newMembershipCommand() *cobra.Command {
	var c timing.Config
	var session *sessionFlags
	var output, role string
	var noPause, raw bool
	cmd := &cobra.Command{
		Use:   "membership",
		Short: "Measure the latency of joins and leaves",
		Long: `Measure the latency of joins and leaves. One member joins and leaves a group repeatedly while others
stay in it.

A join ends with the view that has the member, a leave when the daemons have ordered it. The report has the total, quartiles,
extremes, mean and standard deviation, for all samples and without the outer 5 % at each end.

To use several machines, start --role load on one and --role measure on another. Load members stop when the measuring
members have finished.

` + sessionHelp,
		Example: `  evensong bench membership
  evensong bench membership --size 50 --count 1000 --no-pause
  evensong bench membership --flush
  evensong bench membership --role load --size 10       # on one machine
  evensong bench membership --role measure --size 10    # on another`,
		Args: arguments(0, 0),
	}
	f := cmd.Flags()
	f.StringSliceVarP(&c.Servers, "server", "s", nil, "`ADDRESS` of a daemon: "+addressHelp+"; repeat it to spread the members (default: "+client.DefaultAddress+")")
	f.StringVarP(&c.Group, "group", "g", timing.DefaultGroup, "`GROUP` to join and leave")
	f.IntVar(&c.Size, "size", timing.DefaultSize, "`N` members, including the measuring one")
	f.IntVar(&c.Count, "count", timing.DefaultCount, "join and leave `N` times")
	f.StringVar(&role, "role", "all", "`ROLE` of this program: all, load or measure")
	f.IntVar(&c.Measuring, "measuring", 1, "with --role load: stop when `N` measuring members have finished")
	f.BoolVar(&c.Flush, "flush", false, "use view synchrony: all members must agree (flush) before each new view")
	f.BoolVar(&noPause, "no-pause", false, "do not pause for "+timing.DefaultPause.String()+" between changes")
	f.BoolVar(&raw, "raw", false, "print the latency of each join and leave in ms, without statistics")
	bindOutput(cmd, &output)
	completeNoFiles(cmd, "server", "group", "size", "count", "measuring")
	completeWords(cmd, "role", "all", "load", "measure")
	session = bindSession(cmd, &c.Session, "")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		switch role {
		case "all":
		case "load":
			c.Role = timing.Load
		case "measure":
			c.Role = timing.Measure
		default:
			return usage(fmt.Errorf("--role %q: use all, load or measure", role))
		}
		if !noPause {
			c.Pause = timing.DefaultPause
		}
		if err := c.Validate(); err != nil {
			return usage(err)
		}
		session.read(cmd)
		samples, err := runMembership(cmd, c)
		switch {
		case err != nil || c.Role == timing.Load:
			return err
		case raw:
			return timing.WriteRaw(cmd.OutOrStdout(), samples)
		}
		return writeReport(cmd, timing.NewReport(c, samples), output)
	}
	return cmd
}

// runMembership measures joins and leaves, and shows progress.
func runMembership(cmd *cobra.Command, c timing.Config) ([]timing.Sample, error) {
	ctx, stop := interruptible(cmd)
	defer stop()
	say, clearLine := progressLine(cmd.ErrOrStderr())
	c.Ready = func() { say("the load members have joined") }
	c.Progress = func(done, total int) { say("%d of %d", done, total) }
	samples, err := timing.Run(ctx, c)
	clearLine()
	if err != nil && ctx.Err() != nil {
		return nil, errors.New("interrupted")
	}
	return samples, err
}

// newLinkCommand is "evensong bench link".
func newLinkCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "link",
		Short: "Test a network path with UDP packets, without a daemon",
		Long: `Test a network path with UDP packets, without a daemon. One machine sends numbered packets, another counts them.

The receiver shows whether packets reach an address at all, also a multicast address, and how many are lost or damaged.

The command tests only UDP. For daemons with Transport = tcp, run "evensong doctor -c FILE".`,
		Example: "  evensong bench link recv                  # on one machine\n  evensong bench link send --to 10.0.0.2    # on another",
		Args:    knownCommand,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newLinkSendCommand(), newLinkRecvCommand())
	return cmd
}

func newLinkSendCommand() *cobra.Command {
	s := udptest.Sending{}
	var to, from, output string
	var port int
	cmd := &cobra.Command{
		Use:   "send",
		Short: "Send numbered UDP packets to an address",
		Example: `  evensong bench link send --to 10.0.0.2
  evensong bench link send --to 239.1.2.3 --from 10.0.0.1 --burst 20`,
		Args: arguments(0, 0),
	}
	f := cmd.Flags()
	f.StringVarP(&to, "to", "a", "127.0.0.1", "`ADDRESS` to send to; may be a multicast group")
	f.StringVar(&from, "from", "", "local `ADDRESS` to send from; selects the interface for multicast")
	f.IntVarP(&port, "port", "p", udptest.DefaultPort, "`PORT` to send to")
	f.IntVarP(&s.Burst, "burst", "b", udptest.DefaultBurst, "send `N` packets in each burst")
	f.DurationVarP(&s.Interval, "interval", "t", udptest.DefaultInterval, "pause for this `DURATION` between bursts")
	f.IntVarP(&s.Count, "count", "n", udptest.DefaultCount, "send `N` packets")
	f.IntVar(&s.Bytes, "size", udptest.DefaultBytes, "packet size in `BYTES`, "+strconv.Itoa(udptest.MinBytes)+" to "+strconv.Itoa(udptest.MaxBytes))
	bindOutput(cmd, &output)
	zeroIsFine(cmd, "interval")
	useCustomBounds(cmd, "port", "size", "count")
	completeNoFiles(cmd, "to", "from", "port", "burst", "interval", "count", "size")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var err error
		if s.To, err = udpAddress("--to", to, port, 1); err != nil {
			return err
		}
		if from != "" {
			if s.From, err = netip.ParseAddr(from); err != nil {
				return usage(fmt.Errorf("--from %s: use an IP address of this machine", from))
			}
		}
		if err := s.Validate(); err != nil {
			return usage(err)
		}
		say, clearLine := progressLine(cmd.ErrOrStderr())
		s.Progress = func(sent int) { say("sent %d of %d", sent, s.Count) }
		ctx, stop := interruptible(cmd)
		defer stop()
		r, err := s.Run(ctx)
		clearLine()
		if r == nil {
			return err
		}
		if err := writeReport(cmd, r, output); err != nil {
			return err
		}
		switch {
		case err != nil:
			return errors.New("interrupted")
		case r.Failed == r.Packets:
			return errors.New("could not send any packet")
		}
		return nil
	}
	return cmd
}

func newLinkRecvCommand() *cobra.Command {
	var r udptest.Receiving
	var at, output string
	var port int
	var display bool
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "recv",
		Short: "Count received, lost and damaged packets",
		Long: `Wait for a sender, and count packets that are lost, damaged, duplicated or out of order.

The command stops when the sender has finished or sends nothing for --idle.

Exit status: 0 all packets arrived, 1 packets lost or damaged, or none arrived, 2 wrong usage, 4 address not available.`,
		Example: `  evensong bench link recv
  evensong bench link recv --address 10.0.0.2 --port 4803 --timeout 1m
  evensong bench link recv --address 239.1.2.3 --interface eth1`,
		Args: arguments(0, 0),
	}
	f := cmd.Flags()
	f.StringVarP(&at, "address", "a", "", "local `ADDRESS` for receiving, or a multicast group to join (default: all IPv4 addresses)")
	f.StringVarP(&r.Interface, "interface", "i", "", "`NAME` or address of the interface for a multicast group")
	f.IntVarP(&port, "port", "p", udptest.DefaultPort, "UDP `PORT`; 0 means any free port")
	f.BoolVarP(&display, "display", "d", false, "print each packet")
	f.DurationVar(&r.Idle, "idle", 3*time.Second, "stop after this `DURATION` without a packet")
	f.DurationVar(&timeout, "timeout", 0, "stop after this `DURATION` (default: no limit)")
	bindOutput(cmd, &output)
	useCustomBounds(cmd, "port")
	completeNoFiles(cmd, "address", "interface", "port", "idle", "timeout")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		address, err := udpAddress("--address", cmp.Or(at, "0.0.0.0"), port, 0)
		if err != nil {
			return err
		}
		r.At = address
		if r.Interface != "" && !address.Addr().IsMulticast() {
			return usage(errors.New("--interface needs a multicast group as --address"))
		}
		return runLinkRecv(cmd, &r, timeout, display, output)
	}
	return cmd
}

// runLinkRecv receives until the sender has finished.
func runLinkRecv(cmd *cobra.Command, r *udptest.Receiving, timeout time.Duration, display bool, output string) error {
	ctx, stop := interruptible(cmd)
	defer stop()
	if timeout > 0 {
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	out, e := cmd.OutOrStdout(), cmd.ErrOrStderr()
	say, clearLine := progressLine(e)
	// Scripts need the port that the system chose, and the time from which the receiver is ready.
	r.Listening = func(a net.Addr) { fmt.Fprintf(e, "listening at %v\n", a) }
	if display {
		r.Packet = func(from netip.AddrPort, n, total uint64, bytes int) {
			fmt.Fprintf(out, "%d of %d, %d bytes from %v\n", n, total, bytes, from)
		}
	} else {
		r.Progress = func(r *udptest.Received) { say("received %d of %d, missed %d", r.Received, r.Total, r.Missed) }
	}
	res, err := r.Run(ctx)
	clearLine()
	if err != nil {
		return cli.Exit(cli.ExitBind, err)
	}
	if err := writeReport(cmd, res, output); err != nil {
		return err
	}
	switch {
	case res.Received == 0:
		return errors.New("no packets arrived; check the address, the port and any firewalls")
	case res.Missed > 0 || res.Corrupted > 0:
		return fmt.Errorf("%d packets lost, %d damaged", res.Missed, res.Corrupted)
	}
	return nil
}

// udpAddress combines an address and a port, which must be at least the given one.
func udpAddress(flag, address string, port, least int) (netip.AddrPort, error) {
	if port < least || port > 65535 {
		return netip.AddrPort{}, usage(fmt.Errorf("--port %d: use a number from %d to 65535", port, least))
	}
	a, err := netip.ParseAddr(address)
	if err != nil {
		ip, err := net.ResolveIPAddr("ip", address)
		if err != nil {
			return netip.AddrPort{}, usage(fmt.Errorf("%s %s: %w", flag, address, err))
		}
		a, _ = netip.AddrFromSlice(ip.IP)
	}
	return netip.AddrPortFrom(a.Unmap(), uint16(port)), nil
}
