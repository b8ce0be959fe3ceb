// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"evensong/internal/proto/datajson"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/node"
)

const (
	accounts = 4
	opening  = 100 // balance of each account
)

// bank is programs that move money between accounts. They send requests in JSON to any daemon, as by HTTP. A daemon can
// lose a request or its answer. Rule BANK: each list of the accounts has the same sum, or no account yet.
type bank struct {
	w    *World
	r    *rand.Rand
	last uint64
	open map[uint64]func(*datajson.Answer)
	done int // transfers
}

// ask sends a request to any daemon.
func (b *bank) ask(q *datajson.Request, then func(*datajson.Answer)) {
	h := b.w.hosts[b.r.IntN(len(b.w.hosts))]
	h.deliver()
	n, ok := h.node.(present)
	if !ok || h.paused || b.w.failure != nil {
		return
	}
	b.last++
	b.open[node.Outside+b.last] = then
	n.HandleJSONRequest(h.clock(), &dataserver.JSONRequest{From: node.Outside + b.last, Body: q.Encode(), Most: 1 << 20}, &h.fx)
	h.perform()
}

// reply takes an answer. The program continues a little later.
func (b *bank) reply(r *dataserver.JSONReply) {
	then := b.open[r.To]
	delete(b.open, r.To)
	a, err := datajson.ParseAnswer(r.Body)
	if err != nil || then == nil || a.Outcome == datajson.Invalid {
		b.w.fail("BANK", "answer %s, %v", r.Body, err)
		return
	}
	b.w.after(time.Duration(b.r.Int64N(int64(3*time.Millisecond))), func() { then(&a) })
}

// list reads the accounts, and checks their sum.
func (b *bank) list(stale bool, then func([]datajson.Entry)) {
	b.ask(&datajson.Request{Do: datajson.DoList, Map: "accounts", Stale: stale}, func(a *datajson.Answer) {
		if a.Outcome != datajson.Done {
			return
		}
		sum := 0
		for _, e := range a.Entries {
			sum += balance(&e)
		}
		if sum != accounts*opening && len(a.Entries) > 0 {
			b.w.fail("BANK", "%d accounts have %d: %+v", len(a.Entries), sum, a.Entries)
		}
		then(a.Entries)
	})
}

func balance(e *datajson.Entry) (n int) {
	if err := json.Unmarshal(e.Value, &n); err != nil {
		panic(err)
	}
	return n
}

// move moves money from one account to another one. It opens all accounts if there are none.
func (b *bank) move() {
	b.list(b.r.IntN(3) == 0, func(list []datajson.Entry) {
		q := datajson.Request{Do: datajson.DoTransact}
		set := func(key string, version uint64, n int) {
			q.If = append(q.If, datajson.Condition{Map: "accounts", Key: key, Version: &version})
			q.Then = append(q.Then, datajson.Step{Do: datajson.DoPut, Map: "accounts", Key: key, Value: fmt.Append(nil, n)})
		}
		if len(list) == 0 {
			for i := range accounts {
				set(fmt.Sprint(i), 0, opening)
			}
		} else {
			i := b.r.IntN(accounts)
			from, to, n := list[i], list[(i+1+b.r.IntN(accounts-1))%accounts], b.r.IntN(50)
			set(from.Key, from.Version, balance(&from)-n)
			set(to.Key, to.Version, balance(&to)+n)
		}
		b.ask(&q, func(a *datajson.Answer) {
			switch a.Outcome {
			case datajson.Done:
				b.done++
			case datajson.Conflict:
				b.move()
			}
		})
	})
}

// runBank runs one schedule. It returns how many transfers were done.
func runBank(seed uint64) (done int, bad string) {
	r := rand.New(rand.NewPCG(seed, 0xba2c))
	w, end := newDataWorld(seed, r, 0)
	b := &bank{w: w, r: r, open: map[uint64]func(*datajson.Answer){}}
	w.replied = b.reply
	for range 300 {
		w.at(time.Duration(r.Int64N(int64(end))), b.move)
	}
	w.endFaults(end)
	w.net.losesDirect = false // with that loss, chance decides how long a read takes
	read := 0
	for range 10 { // all faults are over
		w.after(0, func() { b.list(false, func([]datajson.Entry) { read++ }) })
	}
	w.runUntil(w.now + 4*w.ring.TokenTimeout)
	if w.failure != nil {
		return b.done, w.failure.String()
	}
	if read > 0 && read < 10 { // none: an operator must choose the data
		return b.done, fmt.Sprintf("BANK: %d of 10 lists have come at the end", read)
	}
	return b.done, ""
}

// TestBank moves money by transactions in whole clusters with faults.
func TestBank(t *testing.T) { eachCounting(t, 2, 10, 100, "transfers", runBank) }
