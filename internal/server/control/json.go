// SPDX-License-Identifier: Apache-2.0

package control

import (
	"cmp"
	"context"
	"encoding/json"
	"time"

	"evensong/internal/admin"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/node"
	"evensong/internal/server/host"
)

// largestAnswer is how many bytes an answer to a request by HTTP may have: the largest key and value fit in
// base64.
const largestAnswer = 2<<20 + 128<<10

// asks are the requests by HTTP that wait for answers. They belong to the loop's goroutine.
type asks struct {
	last    uint64
	waiting map[uint64]chan<- []byte
}

// add returns the number of a request. The answer goes to the channel.
func (a *asks) add(answer chan<- []byte) uint64 {
	if a.waiting == nil {
		a.waiting = map[uint64]chan<- []byte{}
	}
	a.last++
	a.waiting[node.Outside+a.last] = answer
	return node.Outside + a.last
}

// answer ends a request. The channel has room for the answer, also if the request was canceled.
func (a *asks) answer(r *dataserver.JSONReply) {
	a.waiting[r.To] <- r.Body
	delete(a.waiting, r.To)
}

// Data implements admin.Daemon.
func (c *Control) Data(ctx context.Context, d admin.DataRequest) (admin.DataAnswer, error) {
	r := dataserver.Request{Do: d.Do, Space: d.Space, Map: d.Map, Key: d.Key, Version: d.Version, After: d.After, Limit: d.Limit, Stale: d.Stale}
	r.All, r.Cut, r.Binary, r.AfterBytes = d.All, d.Cut, d.Binary, d.AfterBytes
	r.MoveBinaryKeys()
	if d.Prefix != "" {
		r.Prefix = &d.Prefix
	}
	if d.TTL != 0 {
		r.TTL = new(dataserver.SecondsOf(d.TTL))
	}
	var err error
	switch {
	case d.Do == admin.DataPut && d.Raw:
		r.Bytes = d.Value
	case d.Do == admin.DataPut:
		r.Value, r.Bytes = dataserver.ParseValueFor(d.Space, d.Map, d.Value)
	case d.Do == admin.DataTransact:
		r, err = dataserver.ParseTransaction(d.Space, d.Value)
	default:
		r.Raw = d.Raw
	}
	if err = cmp.Or(err, r.CheckText()); err != nil {
		return admin.DataAnswer{Outcome: dataserver.Invalid, Text: err.Error()}, nil
	}
	answer := make(chan []byte, 1)
	err = c.host.Change(ctx, func(m *node.Machine, now time.Duration, fx *host.Effects) {
		m.HandleJSONRequest(now, &dataserver.JSONRequest{From: c.asks.add(answer), Body: r.Encode(), Most: largestAnswer}, fx)
	})
	if err != nil {
		return admin.DataAnswer{}, err
	}
	select {
	case b := <-answer:
		var a dataserver.Answer
		err := json.Unmarshal(b, &a)
		return admin.DataAnswer{Outcome: a.Outcome, Text: a.Text, JSON: b}, err
	case <-c.host.Over():
	case <-ctx.Done():
	}
	a := admin.DataAnswer{Outcome: dataserver.Unknown, Text: "the daemon did not answer in time, and the change may have taken effect; read the value before you try again"}
	if !r.Changes() {
		a = admin.DataAnswer{Outcome: dataserver.NoMajority, Text: "the daemon did not answer in time"}
	}
	return a, nil
}
