// SPDX-License-Identifier: Apache-2.0

package bench

import (
	"context"
	"errors"
	"math"
	"time"

	"evensong/client"
)

// DefaultP99 is the latency that the search for a rate allows by default.
const DefaultP99 = time.Millisecond

const (
	// Search begins with the rates between the highest one and a part of it. It repeatedly divides this range in two,
	// with an equal factor in both. Each probe is a fourth as long as a measurement.
	lowestPart = 256
	probes     = 6
	probeShare = 4
	// tries is how often a rate must fail. Other programs on the machine can only add to latencies, so one try within
	// the limit is enough.
	tries = 3
	// lowerings is how often the search lowers a rate that a whole measurement refutes. Each time it lowers the rate to
	// the share lowerTo.
	lowerings = 10
	lowerTo   = 0.9
)

// Search finds the highest rate that keeps a limit of latencies, up to the rate most. try measures a rate.
func Search(most float64, try func(rate float64) (within bool, err error)) (float64, error) {
	low, high := most/lowestPart, most
	for range probes {
		middle, within := math.Sqrt(low*high), false
		for i := 0; i < tries && !within; i++ {
			var err error
			if within, err = try(middle); err != nil {
				return 0, err
			}
		}
		if within {
			low = middle
		} else {
			high = middle
		}
	}
	return low, nil
}

var errStopped = errors.New("the benchmark was asked to stop")

// findRate finds the highest rate whose 99th percentile stays within Config.P99. Latencies of a schedule rise steeply
// as soon as messages wait for a processor or a link, so a search with short probes comes first. Then findRate measures
// the rate that it found like any other rate, and lowers it while that fails.
func (b *bench) findRate(ctx context.Context, cancel context.CancelCauseFunc, service client.Service, bytes int, most float64) (l *Load, err error) {
	try := func(rate float64) (within bool, err error) {
		if b.stopped() {
			return false, errStopped
		}
		l, err = b.load(ctx, cancel, service, bytes, max(rate, 1))
		return err == nil && l.within(b.P99), err
	}
	whole, warm := b.Time, b.Warm
	b.Time = max(whole/probeShare, time.Millisecond)
	b.Warm = min(warm, b.Time)
	rate, err := Search(most, try)
	b.Time, b.Warm = whole, warm
	within := false
	for i := 0; err == nil && !within && i < tries*(lowerings+1) && (i < tries || rate > 1); i++ {
		if i > 0 && i%tries == 0 {
			rate *= lowerTo
		}
		within, err = try(rate)
	}
	switch {
	case errors.Is(err, errStopped):
		return nil, nil
	case err != nil:
		return nil, err
	}
	l.Rate, l.P99Limit = "p99="+b.P99.String(), b.P99.Seconds()
	return l, nil
}

// within reports whether the cluster kept the schedule, and the 99th percentile its limit.
func (l *Load) within(limit time.Duration) bool {
	return !l.Behind && l.Latency != nil && l.Latency.P99 <= limit.Seconds()
}
