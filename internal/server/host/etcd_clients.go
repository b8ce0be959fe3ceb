// SPDX-License-Identifier: Apache-2.0

package host

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"evensong/internal/admin/api"
)

// firstEtcdID is above the number of any session of the machine, and exact in JavaScript.
const firstEtcdID = 1_000_000_000_001

// EtcdClients lists the connections of etcd's port for operators. Any goroutine may use it.
type EtcdClients struct {
	Refused      atomic.Uint64 // requests that lacked a right or a login
	FailedLogins atomic.Uint64

	mu    sync.Mutex
	added uint64
	byID  map[uint64]*EtcdClient
}

// An EtcdClient is a connection that has sent a call. Set its plain fields before EtcdClients.Add.
type EtcdClient struct {
	Peer        string
	Protocol    string
	TLS         bool
	Certificate string
	Close       func()

	Calls   atomic.Uint64 // with streams
	Streams atomic.Int64  // open ones, and calls that wait for a lock
	Refused atomic.Uint64
	Written atomic.Uint64 // bytes of messages

	id    uint64
	since time.Time
}

// EtcdClients returns the clients of etcd's port.
func (h *Host) EtcdClients() *EtcdClients { return &h.etcdClients }

// Add lists a client until remove is called.
func (cs *EtcdClients) Add(c *EtcdClient) (remove func()) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.byID == nil {
		cs.byID = map[uint64]*EtcdClient{}
	}
	c.id = firstEtcdID + cs.added
	c.since = time.Now()
	cs.added++
	cs.byID[c.id] = c
	return func() {
		cs.mu.Lock()
		defer cs.mu.Unlock()
		delete(cs.byID, c.id)
	}
}

// Close closes the connection of a client, and reports whether there is one with this ID.
func (cs *EtcdClients) Close(id uint64) bool {
	cs.mu.Lock()
	c := cs.byID[id]
	cs.mu.Unlock()
	if c != nil {
		c.Close()
	}
	return c != nil
}

// Summary returns the numbers for a status.
func (cs *EtcdClients) Summary() api.EtcdClients {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	out := api.EtcdClients{
		Connected: len(cs.byID), Accepted: cs.added, Refused: cs.Refused.Load(), FailedLogins: cs.FailedLogins.Load(),
	}
	for _, c := range cs.byID {
		out.Streams += int(c.Streams.Load())
	}
	return out
}

// Page returns at most limit clients with IDs above after, in their order, and the number of all clients.
func (cs *EtcdClients) Page(after uint64, limit int) (page []api.Session, total int) {
	var later []*EtcdClient
	cs.mu.Lock()
	total = len(cs.byID)
	for id, c := range cs.byID {
		if id > after {
			later = append(later, c)
		}
	}
	cs.mu.Unlock()
	slices.SortFunc(later, func(a, b *EtcdClient) int { return cmp.Compare(a.id, b.id) })
	for _, c := range later[:min(limit, len(later))] {
		page = append(page, api.Session{
			ID: c.id, State: "open", Peer: c.Peer, Dialect: c.Protocol, TLS: c.TLS, Certificate: c.Certificate,
			Age: api.Duration(time.Since(c.since)), BytesWritten: c.Written.Load(), Groups: []string{},
			Etcd: &api.EtcdSession{Calls: c.Calls.Load(), Streams: int(c.Streams.Load()), Refused: c.Refused.Load()},
		})
	}
	return page, total
}
