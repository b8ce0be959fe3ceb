// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"evensong/internal/proto/update"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// In each schedule, some daemons apply stepwise, and the others take the fast paths: see newApplier. Here they get many
// consecutive puts and plain transactions. Rule WAYS: daemons at one position have the same sum and the same snapshot.

// sendPuts lets a daemon submit some consecutive updates for the client with an id, or register it.
func sendPuts(h *host, r *rand.Rand, id uint64) {
	h.deliver()
	if h.node == nil {
		return
	}
	s := h.applier.State()
	if s == nil {
		return
	}
	o := update.Operation{Client: s.Registration(id), Space: update.StoreSpace}
	if o.Client == 0 {
		submitIfReady(h, update.AppendRegister(nil, id))
		return
	}
	o.Number, _ = s.Client(o.Client, id)
	o.Confirmed = o.Number
	object := []string{"m", update.StoreMap}[r.IntN(2)]
	transacts := r.IntN(3) == 0
	for range 1 + r.IntN(20) {
		o.Number++
		var writes []update.Write
		for range 2 {
			value := bytes.Repeat([]byte{byte(r.Uint32())}, 8+r.IntN(10)/9)
			writes = append(writes,
				update.Write{Do: update.WritePut, Kind: update.Map, Object: object, Key: fmt.Sprint(r.IntN(8)),
					Value: value})
		}
		update := o.AppendTransact(nil, nil, writes)
		if !transacts {
			o.Object = object
			update = o.AppendPut(nil, writes[0].Key, writes[0].Value)
		}
		submitIfReady(h, update)
	}
}

func submitIfReady(h *host, update []byte) {
	h.deliver()
	if h.node != nil && !h.paused && !h.waits() {
		h.node.Update(h.clock(), update, &h.fx)
		h.perform()
	}
}

// runWays runs one schedule. It counts the pairs of daemons with different ways that it has compared.
func runWays(seed uint64, pairs *atomic.Int64) (bad string) {
	r := rand.New(rand.NewPCG(seed, 0x3a75))
	w, end := newDataWorld(seed, r, 0)
	if r.IntN(4) == 0 {
		w.planRaise()
	}
	for range 200 {
		h := w.hosts[r.IntN(len(w.hosts))]
		w.at(time.Duration(r.Int64N(int64(end))), func() { sendPuts(h, r, 1+r.Uint64N(3)) })
	}
	w.endFaults(end)
	if w.failure != nil {
		return w.failure.String()
	}
	for i, h := range w.hosts {
		for _, other := range w.hosts[:i] {
			a, b := h.applier.State(), other.applier.State()
			if a == nil || b == nil {
				continue
			}
			if a.Epoch() != b.Epoch() || a.At() != b.At() {
				continue
			}
			if a.Sum() != b.Sum() || !bytes.Equal(snapshotOf(h), snapshotOf(other)) {
				return fmt.Sprintf("WAYS: %s and %s differ at position %d", h.name, other.name, a.Index())
			}
			if h.applier.isStepwise != other.applier.isStepwise && a.Len(update.StoreSpace, "m") > 0 {
				pairs.Add(1)
			}
		}
	}
	return ""
}

func TestBothWays(t *testing.T) {
	var pairs atomic.Int64
	testseed.Each(t, testlong.Size[uint64](t, 3, 8), 200, func(seed uint64) string { return runWays(seed, &pairs) })
	t.Logf("compared %d pairs of daemons with different ways", pairs.Load())
	if testseed.Several() && pairs.Load() == 0 {
		t.Error("no schedule has compared both ways")
	}
}
