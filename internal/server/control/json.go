// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"time"

	"evensong/internal/admin"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/node"
	"evensong/internal/server/host"
)

// asks are the requests by HTTP that wait for answers. They belong to the loop's goroutine.
type asks struct {
	last    uint64
	waiting map[uint64]chan<- *datajson.Answer
}

// add returns the number of a request. The answer goes to the channel.
func (a *asks) add(answer chan<- *datajson.Answer) uint64 {
	a.last++
	a.waiting[node.Outside+a.last] = answer
	return node.Outside + a.last
}

// answer ends a request. The channel has room for the answer, also if the request was canceled.
func (a *asks) answer(r *dataserver.JSONReply) {
	a.waiting[r.To] <- r.Answer
	delete(a.waiting, r.To)
}

// Data implements admin.Daemon.
func (c *Control) Data(ctx context.Context, r datajson.Request) (datajson.Answer, error) {
	err := r.Check()
	if err != nil {
		return datajson.Mistake(err), nil
	}
	late := datajson.Answer{Outcome: datajson.NoMajority, Text: "the daemon did not answer in time"}
	if r.Changes() {
		late.Outcome = datajson.Unknown
		late.Text += ", and the change may have taken effect; read the value before you try again"
	}
	answer := make(chan *datajson.Answer, 1)
	err = c.host.Change(ctx, func(m *node.Machine, now time.Duration, fx *host.Effects) {
		request := &dataserver.JSONRequest{From: c.asks.add(answer), Parsed: &r, Most: admin.MaxDataAnswer}
		request.Pass = dataserver.RootPass // package admin has checked the operator's rights
		m.HandleJSONRequest(now, request, fx)
	})
	if err != nil {
		return datajson.Answer{}, err
	}
	select {
	case a := <-answer:
		return *a, nil
	case <-c.host.Over():
	case <-ctx.Done():
	}
	return late, nil
}
