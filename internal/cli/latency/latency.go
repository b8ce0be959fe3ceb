// SPDX-License-Identifier: Apache-2.0

// Package latency has the histogram of all measuring tools, so that their figures are comparable.
package latency

import (
	"fmt"
	"io"
	"strings"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"
)

// Longest is the longest time that a histogram records. Longer times count as this.
const Longest = 20 * time.Minute

// digits is the precision of recorded times.
const digits = 3

// A Histogram counts times with three digits. It needs about 250 KB. Its methods must not be called concurrently.
type Histogram struct{ h *hdr.Histogram }

// New returns an empty histogram.
func New() *Histogram { return &Histogram{hdr.New(1, int64(Longest), digits)} }

// Record counts one time, of at least a nanosecond.
func (h *Histogram) Record(d time.Duration) { h.RecordN(d, 1) }

// RecordN counts one time n times.
func (h *Histogram) RecordN(d time.Duration, n uint64) {
	if err := h.h.RecordValues(int64(min(max(d, 1), Longest)), int64(n)); err != nil {
		panic("latency: " + err.Error()) // the time is within the range
	}
}

// Count returns the number of recorded times.
func (h *Histogram) Count() uint64 { return uint64(h.h.TotalCount()) }

// Quantile returns the maximum of the share q of the shortest times, from 0 to 1. Without times, it returns zero.
func (h *Histogram) Quantile(q float64) time.Duration {
	return time.Duration(h.h.ValueAtQuantile(100 * q))
}

// Add adds the times of o.
func (h *Histogram) Add(o *Histogram) { h.h.Merge(o.h) }

// Reset removes all times.
func (h *Histogram) Reset() { h.h.Reset() }

// Summary has the usual statistics, in seconds.
type Summary struct {
	Count uint64  `json:"count"`
	Min   float64 `json:"min"`
	Mean  float64 `json:"mean"`
	P50   float64 `json:"p50"`
	P90   float64 `json:"p90"`
	P99   float64 `json:"p99"`
	P999  float64 `json:"p999"`
	Max   float64 `json:"max"`
}

// Summary returns the statistics of all recorded times.
func (h *Histogram) Summary() Summary {
	q := func(q float64) float64 { return h.Quantile(q).Seconds() }
	return Summary{Count: h.Count(), Min: q(0), Mean: time.Duration(h.h.Mean()).Seconds(),
		P50: q(0.5), P90: q(0.9), P99: q(0.99), P999: q(0.999), Max: q(1)}
}

// barWidth is the longest bar of Write.
const barWidth = 50

// Write prints the distribution as bars. Each bar covers a range up to twice the time of the previous one. It has the
// number of times, and the share of times up to the end of its range.
func (h *Histogram) Write(w io.Writer) error {
	type bar struct {
		to time.Duration
		n  int64
	}
	var bars []bar
	var most, sum int64
	to := time.Microsecond
	for _, b := range h.h.Distribution() {
		if b.Count == 0 {
			continue
		}
		for time.Duration(b.From) > to {
			to *= 2
		}
		if len(bars) == 0 || bars[len(bars)-1].to != to {
			bars = append(bars, bar{to: to})
		}
		last := &bars[len(bars)-1]
		last.n += b.Count
		most = max(most, last.n)
	}
	for _, b := range bars {
		sum += b.n
		length := int((b.n*barWidth + most - 1) / most)
		if _, err := fmt.Fprintf(w, "up to %10s %9d %6.2f%% %s\n", b.to, b.n, 100*float64(sum)/float64(h.h.TotalCount()), strings.Repeat("#", length)); err != nil {
			return err
		}
	}
	return nil
}
