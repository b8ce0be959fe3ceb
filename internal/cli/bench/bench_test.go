// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"bytes"
	"context"
	"encoding/json"
	"encoding/xml"
	"errors"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"evensong/client"
	"evensong/daemon"
	"evensong/internal/cli"
	"evensong/internal/cli/latency"
	"evensong/internal/cli/load"
	"evensong/internal/cli/monitor"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testwait"
)

// ringDaemon in the environment has this program be a daemon of a temporary ring.
const ringDaemon = "BENCH_TEST_RING_DAEMON"

func TestMain(m *testing.M) {
	if os.Getenv(ringDaemon) == "mute" {
		_, _ = io.Copy(io.Discard, os.Stdin)
		return
	}
	if os.Getenv(ringDaemon) != "" {
		if runDaemon(os.Stdin, os.Stdout, slog.New(slog.DiscardHandler), testwait.TokenTimeout) != nil {
			os.Exit(1)
		}
		return
	}
	goleak.VerifyTestMain(m)
}

// serve starts a daemon and returns its address for clients.
func serve(t *testing.T) string { return testdaemon.Listening(t, daemon.Config{}) }

func limited(t *testing.T) context.Context { return testwait.Context(t) }

// alone returns the settings for loads at a new daemon without an admin socket.
func alone(t *testing.T, length time.Duration, rates ...Rate) Config {
	reach := monitor.Reach{Dir: t.TempDir()}
	return Config{Session: cli.Options{Address: serve(t)}, Rates: rates, Time: length, Reach: reach}
}

// TestLoads: every service with every size at every rate, several senders, receivers and groups.
func TestLoads(t *testing.T) {
	c := Config{
		Session: cli.Options{Address: serve(t), Name: "b"}, Services: []client.Service{client.Unreliable, client.FIFO, client.Agreed, client.Safe},
		Bytes: []int{MinBytes, 3000}, Rates: []Rate{{PerSecond: 2000}, {Percent: 50}, {}}, Senders: 2, Receivers: 1, Groups: 3, Window: 20,
		Time: 20 * time.Millisecond, Reach: monitor.Reach{Dir: t.TempDir()},
	}
	r, err := Run(limited(t), c)
	if err != nil {
		t.Fatal(err)
	}
	if len(r.Runs) != 4*2*3 || r.Receivers != 3 || r.Senders != 2 || r.Groups != 3 {
		t.Fatalf("%+v", r)
	}
	if len(r.Warnings) != 1 || r.Runs[0].Daemons != nil {
		t.Errorf("without an admin socket, want a warning and no figures of daemons: %+v", r)
	}
	for i, l := range r.Runs {
		if want := []string{"max", "2000", "50%"}[i%3]; l.Rate != want {
			t.Errorf("run %d at %s, want %s: max comes first", i, l.Rate, want)
		}
		// Of a schedule 40 messages were due and are counted, late or not; a receiver that had no processor counts none
		// in time.
		if l.Latency == nil || l.Rate == "2000" && l.Latency.Count != 3*40 || l.Latency.P50 > l.Latency.Max || l.Messages.Sent == 0 {
			t.Errorf("%s, %d bytes, %s: %+v %+v", l.Service, l.Bytes, l.Rate, l.Messages, l.Latency)
		}
		for k := range l.Percentiles[1:] {
			if l.Percentiles[k].Share >= l.Percentiles[k+1].Share || l.Percentiles[k].Seconds > l.Percentiles[k+1].Seconds {
				t.Errorf("%s, %d bytes, %s: percentiles %v", l.Service, l.Bytes, l.Rate, l.Percentiles)
				break
			}
		}
	}
	var out bytes.Buffer
	if err := r.Write(&out); err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	if last := lines[len(lines)-1]; last != r.Line() || !strings.HasPrefix(last, "bench: 2 senders, 3 receivers, 3 groups; unreliable 24 bytes: max ") {
		t.Errorf("last line %q", last)
	}
	if _, err := json.Marshal(r); err != nil {
		t.Error(err)
	}
	out.Reset()
	if err := r.HTML(&out); err != nil {
		t.Fatal(err)
	}
	page := out.String()
	if n := strings.Count(page, "<svg "); n != 3 {
		t.Errorf("%d plots", n)
	}
	for _, bad := range []string{"http", "src=", "url(", "@import", "ZgotmplZ", "NaN", "Inf"} {
		if strings.Contains(page, bad) {
			t.Errorf("the page has %q", bad)
		}
	}
	checkPlots(t, page)
}

// checkPlots parses the pictures: they are whole, and everything drawn is inside.
func checkPlots(t *testing.T, page string) {
	t.Helper()
	if strings.Contains(page, "<script") {
		t.Error("the page has a script")
	}
	for i, rest := range strings.Split(page, "<svg ")[1:] {
		picture, _, ok := strings.Cut(rest, "</svg>")
		if !ok {
			t.Fatalf("plot %d has no end", i)
		}
		d := xml.NewDecoder(strings.NewReader("<svg " + picture + "</svg>"))
		drawn := map[string]int{}
		for {
			token, err := d.Token()
			if err == io.EOF {
				break
			}
			if err != nil {
				t.Fatalf("plot %d: %v", i, err)
			}
			e, ok := token.(xml.StartElement)
			if !ok {
				continue
			}
			drawn[e.Name.Local]++
			for _, a := range e.Attr {
				limit := map[string]float64{"x": 960, "x1": 960, "x2": 960, "cx": 960, "y": 320, "y1": 320, "y2": 320, "cy": 320}[a.Name.Local]
				if limit == 0 {
					continue
				}
				if v, err := strconv.ParseFloat(a.Value, 64); err != nil || v < 0 || v > limit {
					t.Errorf("plot %d: %s %s=%q is outside", i, e.Name.Local, a.Name.Local, a.Value)
				}
			}
		}
		if drawn["path"] == 0 || drawn["circle"] == 0 || drawn["text"] < 4 {
			t.Errorf("plot %d has %v", i, drawn)
		}
	}
}

// daemonCommand returns this program as a daemon of a temporary ring.
func daemonCommand(mode string) *exec.Cmd {
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), ringDaemon+"="+mode)
	return cmd
}

// TestMuteRing: the benchmark does not wait for a silent daemon after its user has given up.
func TestMuteRing(t *testing.T) {
	ctx, cancel := context.WithCancel(limited(t))
	_, err := StartRing(ctx, 2, "", func() *exec.Cmd {
		cancel()
		return daemonCommand("mute")
	})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("error %v", err)
	}
}

// TestRing: daemons of a temporary ring have their own figures.
func TestRing(t *testing.T) {
	testlong.Test(t, "all processors")
	ring, err := StartRing(limited(t), 2, "", func() *exec.Cmd { return daemonCommand("1") })
	if err != nil {
		t.Fatal(err)
	}
	defer ring.Close()
	// Long enough for some work of the daemons between the two requests for their figures.
	stop, before := make(chan struct{}), uint64(0)
	enough := func(p Progress) {
		switch {
		case before == 0:
			before = p.Received // the daemons have answered the first request
		case stop != nil && p.Received > before+1000:
			close(stop)
			stop = nil
		}
	}
	r, err := Run(limited(t), Config{Servers: ring.Servers, Rates: []Rate{{}}, Time: time.Hour,
		Reach: monitor.Reach{Admin: ring.Admin}, Stop: stop, Progress: enough})
	if err != nil {
		t.Fatal(err)
	}
	if len(r.Warnings) != 0 || strings.Join(r.Daemons, " ") != "d1 d2" || r.Senders != 2 {
		t.Errorf("%+v", r)
	}
	d := r.Runs[0].Daemons
	if d == nil || d.Count != 2 || d.CPU <= 0 || d.Wakeups <= 0 || d.Reads+d.Writes <= 0 || d.DatagramsOut <= 0 || d.Rotations <= 0 || d.Packets == 0 || d.ConfigurationChanges != 0 {
		t.Errorf("%+v", d)
	}
	dir := ring.dir
	ring.Close()
	if _, err := os.Stat(dir); !os.IsNotExist(err) {
		t.Errorf("%s is still there: %v", dir, err)
	}
}

// TestStop: a load of an hour ends on request, with figures.
func TestStop(t *testing.T) {
	for _, rate := range []Rate{{}, {PerSecond: 1000}} {
		stop := make(chan struct{})
		c := alone(t, time.Hour, rate)
		c.Stop = stop
		c.Progress = func(p Progress) {
			if stop != nil && p.Received > 0 {
				close(stop)
				stop = nil
			}
		}
		r, err := Run(limited(t), c)
		if err != nil {
			t.Fatal(err)
		}
		if l := r.Runs[0]; l.Messages.Received == 0 || l.Seconds <= 0 || l.Seconds > 60 {
			t.Errorf("%+v", l)
		}
	}
}

// TestMeasuredBefore: an error does not lose earlier measurements.
func TestMeasuredBefore(t *testing.T) {
	t.Parallel() // it waits
	for _, first := range []bool{true, false} {
		ctx, cancel := context.WithCancel(limited(t))
		// A report of progress must come before the end.
		c := alone(t, 1500*time.Millisecond+testwait.Slack, Rate{PerSecond: 100})
		c.Bytes = []int{100, 200}
		c.Progress = func(p Progress) {
			if first || strings.Contains(p.Load, "200") {
				cancel()
			}
		}
		r, err := Run(ctx, c)
		switch {
		case !errors.Is(err, context.Canceled):
			t.Errorf("error %v", err)
		case first && r != nil:
			t.Errorf("a report without anything: %+v", r)
		case first:
		case r == nil || len(r.Runs) != 1 || r.Runs[0].Bytes != 100 ||
			len(r.Warnings) != 2 || !strings.Contains(r.Warnings[1], "the measurement is incomplete"):
			t.Errorf("%+v", r)
		}
	}
}

// TestBehind: the report says that a schedule was impossible, and unsent messages count as waiting.
func TestBehind(t *testing.T) {
	r, err := Run(limited(t), alone(t, 10*time.Millisecond, Rate{PerSecond: 1e8}))
	if err != nil {
		t.Fatal(err)
	}
	l := r.Runs[0]
	if !l.Behind || l.Unsent == 0 || l.Latency.P50 < 0.005 || !strings.Contains(r.Line(), "rate not reached") {
		t.Errorf("%+v %+v", l, l.Latency)
	}
}

// TestFindRate: the highest rate within a latency that every rate keeps is near the maximum. Within a latency that no
// rate keeps, the report says so.
func TestFindRate(t *testing.T) {
	t.Parallel() // it waits
	c := alone(t, 0, Rate{PerSecond: 1000})
	for _, x := range []struct {
		p99   time.Duration
		found bool
		time  time.Duration
	}{{time.Minute, true, 40 * time.Millisecond}, {1, false, 10 * time.Millisecond}} { // a search without success is long
		c.P99, c.Time = x.p99, x.time
		r, err := Run(limited(t), c)
		if err != nil {
			t.Fatal(err)
		}
		if len(r.Runs) != 2 {
			t.Fatalf("%d runs", len(r.Runs))
		}
		l := r.Runs[1]
		missed := slices.ContainsFunc(l.remarks(), func(s string) bool { return strings.HasPrefix(s, "found no rate") })
		if l.Rate != "p99="+x.p99.String() || l.P99Limit != x.p99.Seconds() || l.Scheduled <= 0 || l.Seconds != c.Time.Seconds() || missed == x.found {
			t.Errorf("%v: %+v, %q", x.p99, l, l.remarks())
		}
	}
}

// TestBegin: the time of a load is that from its first sender on, which may have waited for a processor.
func TestBegin(t *testing.T) {
	b := &bench{Config: Config{Senders: 2, Warm: time.Second, Time: time.Minute}, start: time.Now()}
	p := newPhase(b, 1, client.Agreed, 100, 0)
	b.start = b.start.Add(-time.Hour)
	p.beginNow()
	<-p.begun
	if p.warm < time.Hour+b.Warm {
		t.Errorf("warm at %v", p.warm)
	}
	warm := p.warm
	b.start = b.start.Add(-time.Hour)
	if p.beginNow(); p.warm != warm {
		t.Errorf("the second sender begins it again, at %v", p.warm)
	}
	p.measureFrom(3 * time.Hour)
	p.measureFrom(4 * time.Hour)
	<-p.measured
	if from, to := time.Duration(p.from.Load()), time.Duration(p.to.Load()); from != 3*time.Hour || to != from+b.Time {
		t.Errorf("measured from %v to %v", from, to)
	}
}

func TestRecordUnsent(t *testing.T) {
	for _, n := range []uint64{1, 999, 1001, 12345678} {
		h := latency.New()
		(&sender{unsent: n, first: time.Second}).recordUnsent(h, 3*time.Second, 2*time.Second, 2)
		if h.Count() != 2*n || h.Quantile(1) < 1999*time.Millisecond || n > 1 && h.Quantile(0) > 1005*time.Millisecond {
			t.Errorf("%d: %d from %v to %v", n, h.Count(), h.Quantile(0), h.Quantile(1))
		}
	}
}

// TestJudge: lost, doubled and reordered messages are errors.
func TestJudge(t *testing.T) {
	b := &bench{Config: Config{Session: cli.Options{Address: serve(t)}}, start: time.Now(), groups: []string{"g"}}
	b.fill()
	sessions, err := b.dial(limited(t), 2)
	if err != nil {
		t.Fatal(err)
	}
	b.Senders = 2
	defer load.Close(sessions)
	message := func(kind int16, sender uint32, number uint64) *client.Message {
		data := make([]byte, load.HeaderBytes)
		load.Header{Sender: sender, Phase: 1, Number: number}.Put(data)
		return &client.Message{Sender: "#x#d", Type: kind, Data: data}
	}
	type seen struct {
		kind   int16
		sender uint32
		number uint64
	}
	for _, c := range []struct {
		name    string
		service client.Service
		first   []seen // by the first receiver
		second  []seen
		want    string // of the error
	}{
		{"all", client.Agreed, []seen{{0, 0, 1}, {0, 1, 1}, {1, 0, 1}, {1, 1, 1}}, []seen{{0, 0, 1}, {0, 1, 1}, {1, 0, 1}, {1, 1, 1}}, ""},
		{"missing", client.Agreed, []seen{{0, 0, 1}, {0, 0, 3}}, nil, "received message 3 from #x#d after message 1"},
		{"doubled", client.FIFO, []seen{{0, 0, 1}, {0, 0, 1}}, nil, "received message 1 from #x#d after message 1"},
		{"the last missing", client.Safe, []seen{{0, 0, 1}, {1, 0, 2}}, nil, "received 1 messages from #x#d, which sent 2"},
		{"lost, and may be", client.Unreliable, []seen{{0, 0, 1}, {0, 0, 3}, {1, 0, 4}, {1, 1, 0}}, []seen{{1, 0, 4}, {1, 1, 0}}, ""},
		{"two orders", client.Agreed, []seen{{0, 0, 1}, {0, 1, 1}, {1, 0, 1}, {1, 1, 1}}, []seen{{0, 1, 1}, {0, 0, 1}, {1, 1, 1}, {1, 0, 1}}, "in different orders"},
		{"two orders, and may be", client.FIFO, []seen{{0, 0, 1}, {0, 1, 1}, {1, 0, 1}, {1, 1, 1}}, []seen{{0, 1, 1}, {0, 0, 1}, {1, 1, 1}, {1, 0, 1}}, ""},
		{"somebody else", client.Agreed, []seen{{0, 7, 1}}, nil, "does not belong to this benchmark"},
	} {
		p := newPhase(b, 1, c.service, 100, 0)
		p.measureFrom(0)
		p.to.Store(int64(time.Hour))
		got := ""
		for i, list := range [][]seen{c.first, c.second} {
			for _, m := range list {
				if err := b.sessions[i].note(p, message(m.kind, m.sender, m.number)); err != nil {
					got = err.Error()
				}
			}
		}
		if got == "" {
			if _, err := p.result(usage{}, usage{}); err != nil {
				got = err.Error()
			}
		}
		if c.want == "" && got != "" || !strings.Contains(got, c.want) {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

// TestSeries: however long it gets, nothing is lost and the points stay few.
func TestSeries(t *testing.T) {
	a, b := newSeries(), newSeries()
	for i := range 100 {
		a.add(time.Duration(i)*time.Minute, time.Second)
	}
	b.add(time.Second, 2*time.Second)
	a.merge(&b)
	n := uint64(0)
	for _, p := range a.at {
		n += p.n
	}
	if n != 101 || len(a.at) > maxPoints || a.at[0].most != 2*time.Second || a.at[0].n < 2 {
		t.Errorf("%d in %d points of %v: %+v", n, len(a.at), a.width, a.at[0])
	}
}

func TestRates(t *testing.T) {
	for text, want := range map[string]Rate{"max": {}, "50%": {Percent: 50}, "0.5": {PerSecond: 0.5}, "20000": {PerSecond: 20000}} {
		if r, err := ParseRate(text); err != nil || r != want || r.String() != text {
			t.Errorf("%s: %v %v", text, r, err)
		}
	}
	for _, text := range []string{"", "fast", "0", "-1", "%", "NaN", "1e30"} {
		if r, err := ParseRate(text); err == nil {
			t.Errorf("%q is %v", text, r)
		}
	}
	for _, c := range []Config{{Rates: []Rate{{Percent: 50}}}, {Bytes: []int{3}}, {Senders: -1}, {Senders: 300}, {Receivers: -1}, {Groups: -1}, {Window: -1}, {Time: time.Nanosecond}} {
		if c.Validate() == nil {
			t.Errorf("%+v is accepted", c)
		}
	}
}

func TestPercentText(t *testing.T) {
	for share, want := range map[float64]string{0: "0", 0.5: "50", 0.9: "90", 0.99: "99", 1 - 1e-3: "99.9", 0.99937: "99.94", 1 - 1e-6: "99.9999"} {
		if got := percentText(share); got != want {
			t.Errorf("%v is %s, want %s", share, got, want)
		}
	}
}

// A schedule's latencies are marked if the processors had no time, and only then.
func TestBusyProcessors(t *testing.T) {
	for _, x := range []struct {
		scheduled, busy float64
		cores           int
		said            bool
	}{{1000, 1.9, 2, true}, {1000, 1.5, 2, false}, {0, 2, 2, false}, {1000, 0, 2, false}, {1000, 0.9, 1, true}} {
		l := Load{Scheduled: x.scheduled, Busy: x.busy, cores: x.cores}
		said := slices.ContainsFunc(l.remarks(), func(s string) bool { return strings.Contains(s, "were busy") })
		if said != x.said {
			t.Errorf("%+v: %q", x, l.remarks())
		}
	}
}
