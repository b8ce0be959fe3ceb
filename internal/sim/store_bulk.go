// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"strconv"
	"strings"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/shares"
)

// Counts in the summary about requests near the ceilings of the rules.
const (
	storeLarge = "store: large values"
	storeWide  = "store: transactions of many operations"
)

// bulkDisk holds the large values in the log and in two snapshots. They would fill the usual disks for good.
const bulkDisk = 128 << 20

// planBulk plans large requests among the other calls, and among the faults.
func (x *storeRun) planBulk(end time.Duration) {
	// With less memory than any real daemon has, a watcher needs over a thousand calls for one of these revisions.
	x.leastWatcherBytes = shares.Watchers.Int(1)
	for _, h := range x.w.hosts {
		h.data.size = bulkDisk
	}
	plan := func(write func(*storePort)) {
		host := x.r.IntN(len(x.w.hosts))
		x.w.at(x.delay(end), func() { write(x.port(host)) })
	}
	const numberBytes = 8 // each value begins with its number
	for _, size := range []int{data.MaxLargeValue - numberBytes, data.MaxStoreValue + x.r.IntN(data.MaxStoreValue)} {
		plan(func(p *storePort) { p.writeWith(0, strings.Repeat(".", size), nil) })
	}
	plan(func(p *storePort) {
		const ownOps = 4 // of writeWith
		ops := make([]data.Op, data.MaxTxnOps-ownOps)
		for i := range ops {
			name := "~" + strconv.Itoa(i) // after the ranges that clients read
			ops[i] = data.Op{Kind: data.OpPut, Keys: data.Keys{Key: []byte(name)}, Value: []byte(name)}
		}
		p.writeWith(0, "", ops)
	})
}

// countBulk counts a write that has taken effect.
func (x *storeRun) countBulk(valueBytes, ops int) {
	if valueBytes > data.MaxStoreValue {
		x.w.stats.Steps[storeLarge]++
	}
	if ops > data.UsualTxnItems {
		x.w.stats.Steps[storeWide]++
	}
}
