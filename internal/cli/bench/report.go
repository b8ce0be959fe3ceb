// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"fmt"
	"io"
	"math"
	"os"
	"runtime"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"evensong/internal/cli/latency"
	"evensong/internal/shared/amount"
)

// Report is the result of a benchmark. Times are in seconds.
type Report struct {
	Version   string    `json:"version,omitempty"` // of the daemons, if known
	Time      time.Time `json:"time"`
	Machine   Machine   `json:"machine"` // of the sessions
	Servers   []string  `json:"servers"`
	Daemons   []string  `json:"daemons"` // that are in Load.Daemons
	Senders   int       `json:"senders"`
	Receivers int       `json:"receivers"` // including the senders
	Groups    int       `json:"groups"`
	Window    int       `json:"window"`
	Runs      []*Load   `json:"runs"`
	Warnings  []string  `json:"warnings,omitempty"`
}

// Machine describes the hardware and the system.
type Machine struct {
	Cores  int    `json:"cores"`
	Model  string `json:"model,omitempty"`
	OS     string `json:"os"`
	Arch   string `json:"arch"`
	Kernel string `json:"kernel,omitempty"`
	Go     string `json:"go"`
}

// ThisMachine describes the machine of this process.
func ThisMachine() Machine {
	m := Machine{Cores: runtime.NumCPU(), OS: runtime.GOOS, Arch: runtime.GOARCH, Go: runtime.Version()}
	if text, err := os.ReadFile("/proc/cpuinfo"); err == nil {
		for line := range strings.SplitSeq(string(text), "\n") {
			if k, v, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(k) == "model name" {
				m.Model = strings.TrimSpace(v)
				break
			}
		}
	}
	if text, err := os.ReadFile("/proc/sys/kernel/osrelease"); err == nil {
		m.Kernel = strings.TrimSpace(string(text))
	}
	return m
}

// String returns one line.
func (m Machine) String() string {
	s := fmt.Sprintf("%d cores", m.Cores)
	if m.Model != "" {
		s += ", " + m.Model
	}
	return fmt.Sprintf("%s, %s, %s", s, strings.TrimSpace(m.OS+"/"+m.Arch+" "+m.Kernel), m.Go)
}

// Load is the result for one service, size and rate. A delivery is one message at one receiver.
type Load struct {
	Service   string  `json:"service"`
	Bytes     int     `json:"message_bytes"`
	Rate      string  `json:"rate"`                                    // as requested
	Scheduled float64 `json:"scheduled_messages_per_second,omitempty"` // none at the rate max
	Seconds   float64 `json:"seconds"`

	Messages Messages `json:"messages"`
	// Slowest and Fastest are the rates of the slowest and the fastest receiver.
	Slowest float64 `json:"slowest_receiver_messages_per_second"`
	Fastest float64 `json:"fastest_receiver_messages_per_second"`
	Lost    uint64  `json:"lost"` // deliveries, with services that may lose messages
	// Behind means that the cluster could not keep the schedule. Unsent messages were due but not sent. Latency
	// includes them with the time that they had waited.
	Behind bool   `json:"behind_schedule,omitempty"`
	Unsent uint64 `json:"unsent,omitempty"`
	// P99Limit is set for the highest rate within this 99th percentile.
	P99Limit float64 `json:"p99_limit_seconds,omitempty"`

	// Latency is the time until the delivery at each receiver. It counts from the time when a message was due, or at
	// the rate max from the time when it was sent.
	Latency     *latency.Summary   `json:"latency_seconds,omitempty"`
	Percentiles []Percentile       `json:"latency_percentiles,omitempty"`
	Times       *latency.Histogram `json:"-"`
	Points      []Point            `json:"points"`

	// ClientCPU is the user and system time of all sessions for each delivery, in microseconds. It includes the
	// measurement.
	ClientCPU float64 `json:"client_cpu_microseconds_per_delivery"`
	// Busy is the number of processors that sessions and daemons used. It is zero unless all are on this machine.
	Busy    float64  `json:"processors_busy,omitempty"`
	Daemons *Daemons `json:"daemons,omitempty"`

	cores int
}

// Messages has numbers of messages. PerSecond is the mean rate of all receivers.
type Messages struct {
	Sent           uint64  `json:"sent"`     // including the time Warm
	Received       uint64  `json:"received"` // deliveries during the measurement
	PerSecond      float64 `json:"per_second"`
	BytesPerSecond float64 `json:"bytes_per_second"`
}

// Percentile is the maximum latency of a share of all deliveries.
type Percentile struct {
	Share   float64 `json:"share"`
	Seconds float64 `json:"seconds"`
}

// Point has the figures of a part of the measurement.
type Point struct {
	Seconds   float64 `json:"at"` // start of this part
	PerSecond float64 `json:"messages_per_second"`
	Mean      float64 `json:"mean_latency"`
	Max       float64 `json:"max_latency"`
}

// Daemons has the sums of the counters of all daemons. The numbers up to DatagramsOut are per delivery.
type Daemons struct {
	Count   int     `json:"count"`
	CPU     float64 `json:"cpu_microseconds"` // user and system time of their processes
	Wakeups float64 `json:"wakeups"`          // of sleeping daemons
	// System calls, for clients and for datagrams.
	Reads            float64 `json:"client_reads"`
	Writes           float64 `json:"client_writes"`
	DatagramReceives float64 `json:"datagram_receives"`
	DatagramSends    float64 `json:"datagram_sends"`
	DatagramsIn      float64 `json:"datagrams_received"`
	DatagramsOut     float64 `json:"datagrams_sent"`

	Packets              uint64  `json:"packets_sent"` // data packets, without retransmissions
	Retransmitted        uint64  `json:"packets_retransmitted"`
	Rotations            float64 `json:"rotations_per_second"` // of the token
	TokenRepeats         uint64  `json:"token_repeats"`
	ConfigurationChanges uint64  `json:"configuration_changes"`
	Stalls               uint64  `json:"stalls"`       // a daemon did not run for more than half the token timeout
	InputStalls          uint64  `json:"input_stalls"` // a client had to wait for the token
	SlowTimes            uint64  `json:"slow_times"`   // a client exceeded its budget
}

// RetransmittedShare is the share of retransmissions.
func (d *Daemons) RetransmittedShare() float64 {
	return float64(d.Retransmitted) / max(float64(d.Packets), 1)
}

// percentiles returns points of the distribution, which are closer to each other towards its end.
func percentiles(h *latency.Histogram) []Percentile {
	var out []Percentile
	for step := 0; ; step++ {
		// Ten points for each nine: 0, 0.206, 0.369, ... 0.9, ... 0.99, ...
		share := 1 - math.Pow(10, -float64(step)/10)
		if rest := float64(h.Count()) * (1 - share); rest < 1 || step > 80 {
			break
		}
		out = append(out, Percentile{share, h.Quantile(share).Seconds()})
	}
	return append(out, Percentile{1, h.Quantile(1).Seconds()})
}

// Write prints the report as text. The last line is Line.
func (r *Report) Write(w io.Writer) error {
	var b strings.Builder
	fmt.Fprintf(&b, "%s, window %d, at %s", r.crowd(), r.Window, strings.Join(r.Servers, " "))
	if len(r.Daemons) > 0 {
		fmt.Fprintf(&b, "; daemons %s, version %s", strings.Join(r.Daemons, " "), r.Version)
	}
	fmt.Fprintf(&b, "\n%s\n\n", r.Machine)
	t := tabwriter.NewWriter(&b, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(t, "service\tbytes\trate\tmessages/s\tMB/s\tp50 ms\tp90 ms\tp99 ms\tp99.9 ms\tmax ms\tCPU µs/delivery, sessions + daemons\t")
	for _, l := range r.Runs {
		fmt.Fprintf(t, "%s\t%d\t%s\t%.0f\t%.2f\t", l.Service, l.Bytes, l.Rate, l.Messages.PerSecond, l.Messages.BytesPerSecond/1e6)
		if x := l.Latency; x != nil {
			fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t", ms(x.P50), ms(x.P90), ms(x.P99), ms(x.P999), ms(x.Max))
		} else {
			fmt.Fprint(t, "-\t-\t-\t-\t-\t")
		}
		fmt.Fprintf(t, "%s\t\n", l.cpu())
	}
	t.Flush()
	if r.asked() {
		b.WriteString("\nSystem calls and datagrams of the daemons, per 1000 deliveries\n")
		fmt.Fprintln(t, "service\tbytes\trate\twake-ups\tread\twrite\trecv\tsend\tdatagrams\tretransmitted\trotations/s\t")
		for _, l := range r.Runs {
			if d := l.Daemons; d != nil {
				fmt.Fprintf(t, "%s\t%d\t%s\t%.1f\t%.1f\t%.1f\t%.1f\t%.1f\t%.0f\t%.2f %%\t%.0f\t\n", l.Service, l.Bytes, l.Rate, 1e3*d.Wakeups, 1e3*d.Reads, 1e3*d.Writes,
					1e3*d.DatagramReceives, 1e3*d.DatagramSends, 1e3*d.DatagramsOut, 100*d.RetransmittedShare(), d.Rotations)
			}
		}
		t.Flush()
	}
	for _, l := range r.Runs {
		for _, remark := range l.remarks() {
			fmt.Fprintf(&b, "\n%s, %d bytes, %s: %s\n", l.Service, l.Bytes, l.Rate, remark)
		}
	}
	for _, text := range r.Warnings {
		fmt.Fprintf(&b, "\n%s\n", text)
	}
	if n := len(r.Runs); n > 0 && r.Runs[n-1].Times != nil {
		l := r.Runs[n-1]
		fmt.Fprintf(&b, "\nLatency, %s, %d bytes, %s:\n", l.Service, l.Bytes, l.pace())
		if err := l.Times.Write(&b); err != nil {
			return err
		}
	}
	fmt.Fprintf(&b, "\n%s\n", r.Line())
	_, err := io.WriteString(w, b.String())
	return err
}

// asked reports whether there are figures of daemons.
func (r *Report) asked() bool {
	return slices.ContainsFunc(r.Runs, func(l *Load) bool { return l.Daemons != nil })
}

// crowd describes the sessions.
func (r *Report) crowd() string {
	return fmt.Sprintf("%s, %s, %s",
		amount.Of(r.Senders, "sender"), amount.Of(r.Receivers, "receiver"), amount.Of(r.Groups, "group"))
}

func (l *Load) cpu() string {
	if l.Daemons == nil {
		return fmt.Sprintf("%.2f + ?", l.ClientCPU)
	}
	return fmt.Sprintf("%.2f + %.2f", l.ClientCPU, l.Daemons.CPU)
}

// pace describes the rate.
func (l *Load) pace() string {
	if l.Scheduled > 0 {
		return fmt.Sprintf("at a fixed rate of %.0f messages/s", l.Scheduled)
	}
	return "at the highest rate"
}

// busyShare is the share of busy processors from which messages wait for a processor. With a schedule, each message
// wakes its receivers, so half of a rate can take as much processor time as all of it.
const busyShare = 0.85

// missed reports whether the search found no rate within the limit.
func (l *Load) missed() bool { return l.P99Limit > 0 && l.Latency != nil && l.Latency.P99 > l.P99Limit }

// remarks returns warnings about the figures.
func (l *Load) remarks() (list []string) {
	if l.Behind {
		list = append(list, fmt.Sprintf("could not sustain %.0f messages/s, which adds to the latencies; %d messages were not sent", l.Scheduled, l.Unsent))
	}
	if l.Scheduled > 0 && l.cores > 0 && l.Busy >= busyShare*float64(l.cores) {
		list = append(list, fmt.Sprintf("%.1f of %s were busy, which adds to the latencies; choose a lower rate, or run the daemons on other machines", l.Busy, amount.Of(l.cores, "processor")))
	}
	if l.missed() {
		list = append(list, fmt.Sprintf("found no rate whose p99 stays within %s ms; this is the lowest rate that was tried", ms(l.P99Limit)))
	}
	if l.Lost > 0 {
		list = append(list, fmt.Sprintf("%d deliveries lost", l.Lost))
	}
	if d := l.Daemons; d != nil {
		if d.ConfigurationChanges > 0 {
			list = append(list, fmt.Sprintf("the membership changed (%d times); repeat the measurement", d.ConfigurationChanges))
		}
		if d.Stalls > 0 {
			list = append(list, fmt.Sprintf("a daemon had to wait for a processor (%d times); use a less busy machine for reliable results", d.Stalls))
		}
		if d.SlowTimes > 0 {
			list = append(list, fmt.Sprintf("a receiver read too slowly (%d times)", d.SlowTimes))
		}
	}
	return list
}

// Line returns the report in one line, so that you can compare two reports.
func (r *Report) Line() string {
	var b strings.Builder
	fmt.Fprintf(&b, "bench: %s", r.crowd())
	if n := len(r.Daemons); n > 0 {
		fmt.Fprintf(&b, ", %s", amount.Of(n, "daemon"))
	}
	last := ""
	for _, l := range r.Runs {
		if load := fmt.Sprintf("%s %d bytes", l.Service, l.Bytes); load != last {
			fmt.Fprintf(&b, "; %s:", load)
			last = load
		} else {
			b.WriteString(",")
		}
		fmt.Fprintf(&b, " %s %.0f/s %.1f MB/s", l.Rate, l.Messages.PerSecond, l.Messages.BytesPerSecond/1e6)
		if x := l.Latency; x != nil {
			fmt.Fprintf(&b, " p50 %s p99 %s p99.9 %s ms", ms(x.P50), ms(x.P99), ms(x.P999))
		}
		fmt.Fprintf(&b, " CPU %s µs", l.cpu())
		if l.Behind {
			b.WriteString(" (rate not reached)")
		}
		if l.missed() {
			b.WriteString(" (no rate found)")
		}
	}
	return b.String()
}

func ms(seconds float64) string { return fmt.Sprintf("%.3f", 1e3*seconds) }
