// SPDX-License-Identifier: Apache-2.0

package robustness

import (
	"path/filepath"
	"slices"

	"go.etcd.io/etcd/tests/v3/robustness/model"

	"evensong/internal/proto/data"
	"evensong/internal/proto/replica"
	"evensong/internal/server/wal"
)

// committed kills the daemons, and returns the requests in their logs. The checker replays these in its own model, and
// skips the checks of watches and of reads of the past without them. The logs must also prove that the run has crossed
// snapshots and their copies.
func (r *run) committed() []model.EtcdRequest {
	for _, d := range r.Daemons {
		d.Kill()
	}
	r.archive()
	h := r.readArchive()
	wipes := r.wipes[0] + r.wipes[1] + r.wipes[2]
	r.t.Logf("%d wipes, %d snapshots, %d copies of snapshots", wipes, h.snapshots, h.copies)
	if wipes == 0 || h.snapshots == 0 || h.copies < wipes {
		r.t.Error("the run needs a wipe, a snapshot, and the copy of a snapshot after each wipe")
	}
	entries, err := h.log()
	if err != nil {
		r.t.Fatal("logs: ", err)
	}
	return r.requestsIn(entries)
}

// requestsIn returns the requests in a whole log. A log can have a request twice, so this applies the entries and takes
// those that count.
func (r *run) requestsIn(entries [][]byte) (requests []model.EtcdRequest) {
	stored, err := wal.Read(wal.Folder(filepath.Join(r.Daemons[0].StateDir, "data")))
	r.must(err)
	var whole replica.DurableState
	r.must(whole.Apply(&replica.Change{Epoch: stored.Epoch, Entries: slices.Values(entries)}))
	log, state := replica.New(replica.Config{}, &whole), data.New(whole.Epoch)
	for p := range log.Len() {
		update := log.Update(p)
		if update == nil {
			state.Skip()
		} else if result := state.Apply(update).Result; result != nil {
			u, _ := data.ParseStore(update)
			isEmpty := u.Do == data.StoreRenew && len(u.Leases) == 0 // it only frees compacted records
			if !isEmpty {
				requests = append(requests, r.request(&u, result.Lease))
			}
		}
	}
	return requests
}

// request converts an update for the checker. granted is the ID that the daemons have chosen for a new lease.
func (r *run) request(u *data.StoreUpdate, granted int64) model.EtcdRequest {
	switch u.Do {
	case data.StoreTxn:
		txn := &model.TxnRequest{}
		txn.OperationsOnSuccess, txn.OperationsOnFailure = r.operations(u.Txn.Then), r.operations(u.Txn.Else)
		for _, c := range u.Txn.If {
			txn.Conditions = append(txn.Conditions,
				model.EtcdCondition{Key: string(c.Key), ExpectedRevision: c.With.Mod, ExpectedVersion: c.With.Version})
		}
		return model.EtcdRequest{Type: model.Txn, Txn: txn}
	case data.StoreCompact:
		return model.EtcdRequest{Type: model.Compact, Compact: &model.CompactRequest{Revision: u.Revision}}
	case data.StoreGrant:
		return model.EtcdRequest{Type: model.LeaseGrant, LeaseGrant: &model.LeaseGrantRequest{LeaseID: granted}}
	case data.StoreRevoke:
		return model.EtcdRequest{Type: model.LeaseRevoke, LeaseRevoke: &model.LeaseRevokeRequest{LeaseID: u.Lease}}
	default:
		r.t.Fatalf("the checker knows no such update: %+v", u)
		return model.EtcdRequest{}
	}
}

func (r *run) operations(ops []data.Op) (list []model.EtcdOperation) {
	for _, op := range ops {
		switch key := string(op.Key); op.Kind {
		case data.OpRange: // the log omits its keys, and a replay needs none
			list = append(list, model.EtcdOperation{Type: model.RangeOperation})
		case data.OpPut:
			put := model.PutOptions{Key: key, Value: model.ToValueOrHash(string(op.Value)), LeaseID: op.Lease}
			list = append(list, model.EtcdOperation{Type: model.PutOperation, Put: put})
		case data.OpDelete:
			list = append(list, model.EtcdOperation{Type: model.DeleteOperation, Delete: model.DeleteOptions{Key: key}})
		default:
			r.t.Fatalf("the checker knows no such operation: %+v", op)
		}
	}
	return list
}
