// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/node"
	"evensong/internal/proto/update"
	"evensong/internal/sim/check"
)

// planImports plans imports that only lift the revision, and exact ones.
func (x *storeRun) planImports(end time.Duration) {
	x.w.replied = func(*dataserver.JSONReply) {} // the committed log shows the outcomes
	for range 3 {
		x.w.at(x.delay(end), func() {
			lift := &data.Import{Revision: x.newest + 1 + x.r.Int64N(5)}
			x.port(x.r.IntN(len(x.w.hosts))).update(&data.StoreUpdate{Do: data.StoreImport, Import: lift})
		})
	}
	for range 6 {
		at := x.delay(end - time.Second)
		for _, step := range x.newFile() {
			if x.r.IntN(20) == 0 {
				continue // a daemon has refused the request, and the importer has sent the next ones already
			}
			at += x.delay(30 * time.Millisecond)
			x.w.at(at, func() { x.port(int(step.ID) % len(x.w.hosts)).importStep(&step) })
		}
	}
}

// newFile makes up a file, and returns the steps of its exact import. Each key has a batch of its own.
func (x *storeRun) newFile() []data.ExactStep {
	id := uint64(len(x.files) + 1)
	mod := int64(id)<<40 + 1<<39 // no put reaches such a number
	var file []check.StoreKey
	steps := []data.ExactStep{{Do: data.ExactBegin, ID: id, Size: 1 << 16, Revision: int64(id+1) << 40}}
	for key := 'a'; key < 'a'+storeKeys; key += 1 + x.r.Int32N(5) {
		e := data.ExactEntry{Kind: update.Map, Object: update.StoreMap}
		e.KeyValue = data.KeyValue{Key: []byte{byte(key)}, Value: fmt.Append(nil, "file ", id), Create: 1, Mod: mod, Version: 2}
		steps = append(steps, data.ExactStep{Do: data.ExactAdd, ID: id, Batches: len(file), Entries: data.AppendExactEntry(nil, &e, "")})
		file = append(file, storeKey(&e.KeyValue))
	}
	x.files = append(x.files, file)
	return append(steps, data.ExactStep{Do: data.ExactCommit, ID: id, Batches: len(file)})
}

// importStep gives a step to the daemon. The importer does not wait for the answer.
func (p *storePort) importStep(step *data.ExactStep) {
	h := p.h
	r := datajson.Request{Do: datajson.DoImport, Space: update.StoreSpace, Exact: step.Append(nil)}
	h.soon(0, func() { h.sendJSON(node.Outside, &r) })
}

// commitImport gives an update to the checker if it is an import that has taken effect, and reports whether it is.
func (x *storeRun) commitImport(checker *check.Store, s *data.State, update []byte, a *data.Applied) bool {
	st := s.Store()
	u, _ := data.ParseStore(update)
	switch {
	case u.Import != nil && a.Result != nil:
		checker.Lift(st.Revision(), u.Import.Revision, st.Compacted())
	case a.Unlisted != nil:
		var keys []check.StoreKey
		least := int64(0)
		s.ScanStore("", func(k data.StoredKey) bool {
			keys = append(keys, storeKey(&k.KeyValue))
			least = max(least, k.Mod+1)
			return true
		})
		checker.Lift(st.Revision(), least, st.Compacted())
		checker.Replace(keys, x.files)
		x.w.stats.Steps[storeReplaced]++
	default:
		return false
	}
	x.w.stats.Steps[storeLifts]++
	return true
}
