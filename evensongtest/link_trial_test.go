// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
	"evensong/internal/proto/node"
	"evensong/internal/sim/network"
)

// bulkBytes is the length of the messages that fill a link.
const bulkBytes = 10_000

// A linkRow describes sites whose programs send as fast as they can.
type linkRow struct {
	layout
	queue     time.Duration // of each uplink
	loss      int           // percent of the datagrams between sites
	isFromAll bool          // each daemon has a sender, and not only the first one
	variant   string        // see configure, change and limitHost
	duration  time.Duration // of the load; zero: see measure
}

func (r linkRow) String() string {
	return fmt.Sprintf("%s_%dx%d_m%d_r%d_q%d_l%d_%t", r.variant, len(r.sizes), r.sizes[0], r.mbit,
		r.trip.Milliseconds(), r.queue.Milliseconds(), r.loss, r.isFromAll)
}

// linkScore is the result of a linkRow. Shares of the links are percentages, and count in the second half of a trial.
type linkScore struct {
	goodput  float64
	least    float64 // the goodput of the slowest sender with automatic windows
	fairness float64 // its bytes, divided by those of the fastest sender
	dropped  float64 // percent of the bytes
	latency  float64 // median of a small message, in milliseconds
	window   float64 // the largest personal window of the first daemon
	views    float64 // 1 if the ring has changed
	locks    float64 // 1 if a lock was lost
}

// A linkTrial counts the messages that reach the last daemon.
type linkTrial struct {
	linkRow
	c       *Cluster
	uplinks []network.Lane
	window  int // see linkScore

	mu        sync.Mutex
	received  [6]int // bytes, by sender
	latencies []float64
}

// hasFixedSender reports whether the second daemon ignores congestion.
func (r linkRow) hasFixedSender() bool { return r.variant == "fixed" }

// messageBytes returns the length of the messages that fill the links.
func (r linkRow) messageBytes() int {
	if r.variant == "short" {
		return 100
	}
	return bulkBytes
}

func (r linkRow) configure(cfg *node.Config) {
	if r.hasFixedSender() && cfg.Me.Rank == 1 {
		cfg.Ring, _ = cfg.Ring.WithDefaults().WithWindows(1024, 40, 20)
	}
	if r.variant == "patient" {
		cfg.Ring.TokenTimeout, cfg.Membership.TokenTimeout = 2*time.Second, 2*time.Second
	}
	cfg.Accelerated = r.variant != "unaccelerated"
}

// change is the event of a variant, 2 s after the load begins.
func (x *linkTrial) change() {
	switch x.variant {
	case "longer":
		x.trip = 70 * time.Millisecond
	case "narrower":
		x.mbit /= 5
	case "jitter":
		x.c.inject(jittery(10*time.Millisecond), x.c.daemons...)
	case "rival":
		x.c.inject(func(*daemon) { x.upload(40, 0) }, x.c.daemons[0])
	}
	x.c.inject(x.limit, x.c.daemons...)
}

// upload competes for the first uplink like TCP Reno: its window grows by a packet in a round trip, and loss halves it.
func (x *linkTrial) upload(window float64, calmAt time.Duration) {
	now, l := x.c.net.Now(), &x.uplinks[0]
	trip := x.trip + max(l.FreeAt-now, 0)
	_, fits := l.Pass(now, 1500)
	if fits {
		window += 1 / window
	} else if now >= calmAt {
		window, calmAt = max(window/2, 2), now+trip
	}
	x.c.net.After(time.Duration(float64(trip)/window), func() { x.upload(window, calmAt) })
}

func (x *linkTrial) limit(d *daemon) {
	l := d.Uplink
	l.Delay = x.trip / 2
	l.Queue = x.queue
	l.ByteTime = 8 * time.Microsecond / time.Duration(x.mbit)
	l.IsPoliced = x.variant == "policed"
	d.Drops = func(from, to *network.Machine) bool {
		return from == d.Machine && to.Uplink != l && x.c.net.Rand.IntN(100) < x.loss
	}
}

// connect starts the daemons, and a reader at the last one.
func (x *linkTrial) connect(t *testing.T, seed uint64) {
	tune := x.configure
	x.c = Config{Seed: seed, Delay: x.trip / 2, tune: &tune}.Start(t, x.names()...)
	x.c.inject(func(d *daemon) {
		for _, to := range x.c.daemons {
			d.Link(to.Machine).Delay = 0
		}
		d.Uplink = &x.uplinks[d.Name[0]-'a']
		d.Uplink.Delay = x.trip / 2
	}, x.c.daemons...)
	go x.read(t, x.c.Dial(x.c.daemons[len(x.c.daemons)-1].Name))
	time.Sleep(5 * time.Second)
}

func (x *linkTrial) read(t *testing.T, conn *client.Conn) {
	err := conn.Join(t.Context(), "bulk")
	if err != nil {
		t.Error(err)
	}
	for e := range conn.Events(t.Context()) { //nolint:errcheck // an error ends the loop
		m, ok := e.(*client.Message)
		if !ok {
			continue
		}
		x.mu.Lock()
		if len(m.Data) == x.messageBytes() {
			x.received[m.Data[0]] += len(m.Data)
		} else {
			sent := time.Unix(0, int64(binary.BigEndian.Uint64(m.Data)))
			x.latencies = append(x.latencies, 1000*time.Since(sent).Seconds())
		}
		x.mu.Unlock()
	}
}

// load starts the senders of bulk, and one of small messages.
func (x *linkTrial) load(t *testing.T, senders []*daemon) {
	for _, d := range senders {
		conn, data := x.c.Dial(d.Name), make([]byte, x.messageBytes())
		data[0] = byte(d.Index)
		go func() {
			for conn.Send(t.Context(), "bulk", data) == nil {
			}
		}()
	}
	conn, interval := x.c.Dial("a1"), time.Duration(7+200/x.mbit)*time.Millisecond
	go func() {
		for conn.Send(t.Context(), "bulk", binary.BigEndian.AppendUint64(nil, uint64(time.Now().UnixNano()))) == nil {
			select {
			case <-t.Context().Done():
			case <-time.After(interval):
			}
		}
	}()
}

// measure returns each sender's bit/s in the second half of the trial. By default, a trial ends after 20 s or 40 MB,
// and takes at least 8 s for a variant.
func (x *linkTrial) measure() (rates []float64) {
	const step = 5 * time.Millisecond
	var history [][6]int
	for took := step; ; took += step {
		time.Sleep(step)
		if took == 2*time.Second {
			x.change()
		}
		x.noteWindow()
		x.mu.Lock()
		received := x.received
		x.mu.Unlock()
		history = append(history, received)
		hasSettled := x.variant == "steady" || took >= 8*time.Second
		isDone := took >= 20*time.Second || (sumOf(received[:]) >= 40e6 && hasSettled)
		if x.duration != 0 {
			isDone = took >= x.duration
		}
		if isDone {
			break
		}
	}
	half := history[len(history)/2:]
	for i, bytes := range half[len(half)-1] {
		rates = append(rates, 8*float64(bytes-half[0][i])/float64(len(half)-1)/step.Seconds())
	}
	return rates
}

func (x *linkTrial) noteWindow() {
	x.c.net.Lock()
	defer x.c.net.Unlock()
	if r := x.c.daemons[0].node.Order().Ring(); r != nil {
		x.window = max(x.window, r.Status().Personal)
	}
}

func (r linkRow) play(t *testing.T, seed uint64) (got linkScore) {
	synctest.Test(t, func(t *testing.T) {
		x := &linkTrial{linkRow: r, uplinks: make([]network.Lane, len(r.sizes)), latencies: []float64{20_000}}
		x.connect(t, seed)
		c := x.c
		holder := newProgram(t, c, c.daemons[0]).hold("job")
		c.inject(x.limit, c.daemons...)
		time.Sleep(time.Second)
		c.inject(func(d *daemon) { d.Uplink.Offered, d.Uplink.Dropped = 0, 0 }, c.daemons...)
		ring := configurationAt(c.daemons[0]).ID
		senders, loaded := c.daemons[:1], 1
		if r.isFromAll {
			senders, loaded = c.daemons, len(x.uplinks)
		}
		c.inject(x.limitHost, c.daemons...)
		x.load(t, senders)
		got = x.score(x.measure()[:len(senders)], loaded)
		if slices.ContainsFunc(c.daemons, func(d *daemon) bool { return configurationAt(d).ID != ring }) {
			got.views = 1
			got.goodput = 0
			got.least = 0
			c.inject(func(*daemon) { c.net.History.Log(t) }, c.daemons[0])
		}
		if holder.began.Load() == nil || holder.lost.Load() != nil {
			got.locks = 1
		}
	})
	return got
}

// score relates the rates of the senders to the capacity of the loaded uplinks.
func (x *linkTrial) score(rates []float64, loaded int) (s linkScore) {
	copies := len(x.c.daemons) - x.sizes[0]
	percent := float64(x.mbit*loaded) * 1e4 / float64(copies)
	s.goodput = sumOf(rates) / percent
	most := max(slices.Max(rates), 1)
	if x.hasFixedSender() && x.isFromAll {
		rates = slices.Delete(rates, 1, 2)
	}
	s.least, s.fairness = slices.Min(rates)/percent, slices.Min(rates)/most
	var offered, dropped int
	x.c.inject(func(d *daemon) {
		offered += d.Uplink.Offered
		dropped += d.Uplink.Dropped
	}, x.c.daemons...)
	s.window = float64(x.window)
	s.dropped = 100 * float64(dropped) / float64(offered)
	x.mu.Lock()
	defer x.mu.Unlock()
	s.latency = medianOf(x.latencies)
	return s
}

func sumOf[T int | float64](values []T) (sum T) {
	for _, v := range values {
		sum += v
	}
	return sum
}

func medianOf(values []float64) float64 {
	slices.Sort(values)
	return (values[len(values)/2] + values[(len(values)-1)/2]) / 2
}
