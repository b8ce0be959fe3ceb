// SPDX-License-Identifier: Apache-2.0

package robustness

import (
	"path/filepath"
	"reflect"

	"go.etcd.io/etcd/tests/v3/robustness/model"

	"evensong/internal/proto/data"
	"evensong/internal/proto/replica"
	"evensong/internal/server/wal"
	"evensong/internal/testing/testetcd/cluster"
)

// committed kills the daemons, and returns the requests in their logs. The checker replays these in its own model, and
// skips the checks of watches and of reads of the past without them.
func (r *run) committed() (longest []model.EtcdRequest) {
	for _, d := range r.Daemons {
		d.Kill()
	}
	for _, d := range r.Daemons {
		log := r.readLog(d)
		if n := min(len(log), len(longest)); n > 0 && !reflect.DeepEqual(log[:n], longest[:n]) {
			r.t.Fatalf("logs: %s has other requests than the daemons before it", d.Name)
		}
		if len(log) > len(longest) {
			longest = log
		}
	}
	return longest
}

// readLog returns the requests in the log of a daemon. A log can have a request twice, so this applies the entries and
// takes those that count.
func (r *run) readLog(d *cluster.Daemon) (requests []model.EtcdRequest) {
	durable, err := wal.Read(wal.Folder(filepath.Join(d.StateDir, "data")))
	r.must(err)
	log, state := replica.New(replica.Config{}, durable), data.New(durable.Epoch)
	if log.Snapshot() != nil {
		r.t.Fatalf("a snapshot has replaced a part of the log of %s; shorten the run", d.Name)
	}
	for p := range log.Len() {
		update := log.Update(p)
		if update == nil {
			state.Skip()
		} else if result := state.Apply(update).Result; result != nil {
			u, _ := data.ParseStore(update)
			requests = append(requests, r.request(&u, result.Lease))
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
