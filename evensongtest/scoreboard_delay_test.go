// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"fmt"
	"time"

	"evensong/internal/sim/network"
)

// delayed delays the packets to a daemon, and those from it.
func delayed(in, out time.Duration) func(*daemon) {
	return func(d *daemon) {
		d.In.Delay = in
		d.Out.Delay = out
	}
}

// jittery adds a random delay, up to a maximum, to each packet of a daemon.
func jittery(most time.Duration) func(*daemon) {
	return func(d *daemon) { d.Jitter = most }
}

// downloading fills a daemon's link of 20 Mbit/s. Like TCP, the download speeds up until the queue overflows, and then
// lets about a third of it drain.
func downloading(queue time.Duration) func(*daemon) {
	const step = 5 * time.Millisecond
	const byteTime = 400 * time.Nanosecond
	var send func(d *daemon)
	send = func(d *daemon) {
		if d.faults.over {
			return
		}
		_, fits := d.In.Pass(d.Net.Now(), int(step*5/4/byteTime))
		rest := step
		if !fits {
			rest = queue/6 + time.Duration(d.Net.Rand.Int64N(int64(queue/3)))
		}
		d.Net.After(rest, func() { send(d) })
	}
	return func(d *daemon) {
		d.In = network.Lane{ByteTime: byteTime, Queue: queue}
		send(d)
	}
}

// delayRows returns the scoreboard's rows for delay. Their times are round trips.
func delayRows() (rows []row) {
	add := func(ofAll bool, begin func(*daemon), format string, d time.Duration) {
		rows = append(rows, row{minorityFault{name: fmt.Sprintf(format, d), begin: begin}, ofAll})
	}
	for _, trip := range millis(20, 100, 300, 2000) {
		add(false, delayed(trip/2, trip/2), "%v late", trip)
		add(false, delayed(trip, 0), "receives %v late", trip)
		add(false, delayed(0, trip), "sends %v late", trip)
	}
	const spell = 200 * time.Millisecond
	add(false, every2s(time.Second, delayed(spell/2, spell/2), delayed(0, 0)), "%v late every 2 s", spell)
	add(false, jittery(spell/2), "jitter of %v", spell)
	for _, queue := range millis(150, 1000) {
		add(false, downloading(queue), "full queue of %v", queue)
	}
	for _, trip := range millis(2, 20, 100, 300) {
		add(true, delayed(trip/2, 0), "all move %v apart", trip)
	}
	return rows
}

func millis(values ...time.Duration) []time.Duration {
	for i := range values {
		values[i] *= time.Millisecond
	}
	return values
}
