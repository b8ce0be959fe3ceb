// SPDX-License-Identifier: Apache-2.0

package operation

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"evensong/client"
	"evensong/internal/testing/testetcd/cluster"
	"evensong/internal/testing/testetcd/outside"
	"evensong/internal/testing/testwait"
)

// TestFlood overloads the etcd port of one daemon for 15 s. The ring must hold with its default timers, and a group's
// messages must pass through that daemon. The test needs a quiet machine.
func TestFlood(t *testing.T) {
	outside.Long(t)
	const longestPause = time.Second
	c := cluster.Start(t, cluster.Options{})
	d := c.Daemons[0]
	etcd, value := outside.Client(t, d.URL), strings.Repeat("x", 1000)
	parallel(t, 200, 4, func(i int) error { // a list has 20 MB
		var puts []clientv3.Op
		for k := range 100 {
			puts = append(puts, clientv3.OpPut(fmt.Sprint("k/", i, "/", k), value))
		}
		_, err := etcd.Txn(t.Context()).Then(puts...).Commit()
		return err
	})
	ctx := testwait.Context(t)
	sender, err := client.Dial(ctx, d.Addr)
	outside.Check(t, err)
	defer sender.Close()
	receiver, err := client.Dial(ctx, c.Daemons[2].Addr)
	outside.Check(t, err)
	defer receiver.Close()
	outside.Check(t, receiver.Join(ctx, "beside"))
	_, err = receiver.Next(ctx) // the view
	outside.Check(t, err)
	changes := func() (n int) {
		for _, d := range c.Daemons {
			n += strings.Count(d.Output(), "membership changed")
		}
		return n
	}
	before := changes()
	if before == 0 {
		t.Fatal("the logs have no line about the membership")
	}

	flooding, stop := context.WithTimeout(ctx, 15*time.Second)
	defer stop()
	wait := flood(flooding, t, d)
	sent, slowest := 0, time.Duration(0)
	for ; flooding.Err() == nil; sent++ {
		began := time.Now()
		outside.Check(t, sender.Send(ctx, "beside", []byte(strconv.Itoa(sent))))
		e, err := receiver.Next(ctx)
		if m, ok := e.(*client.Message); !ok || string(m.Data) != strconv.Itoa(sent) {
			t.Errorf("message %d: %v, %v", sent, e, err)
			break
		}
		slowest = max(slowest, time.Since(began))
		time.Sleep(10 * time.Millisecond)
	}
	wait()
	t.Logf("%d messages, the slowest in %v; the daemon had at most %d MiB", sent, slowest, peakMiB(t, d))
	if n := changes() - before; n > 0 || slowest > longestPause {
		t.Errorf("the daemons have logged %d changes of the membership; a message may take %v", n, longestPause)
	}
	d.AwaitReady()
}

// flood sends requests to a daemon until ctx ends. The result waits for the callers, and logs their counts.
func flood(ctx context.Context, t *testing.T, d *cluster.Daemon) (wait func()) {
	const preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
	sorted := append(clientv3.WithLastRev(), clientv3.WithPrefix())
	huge := strings.Repeat("x", 3<<20)
	etcd := outside.Client(t, d.URL)
	raw := func(text string, stay time.Duration) error {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", d.Etcd)
		if err != nil {
			return err
		}
		defer conn.Close()
		_, err = io.WriteString(conn, text)
		select {
		case <-ctx.Done():
		case <-time.After(stay):
		}
		return err
	}
	post := func(body string) error {
		request, _ := http.NewRequestWithContext(ctx, http.MethodPost, d.URL+"/v3/kv/range", strings.NewReader(body))
		r, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		defer r.Body.Close()
		if _, err = io.Copy(io.Discard, r.Body); r.StatusCode != http.StatusOK {
			return fmt.Errorf("status %d", r.StatusCode)
		}
		return err
	}
	do := func(op clientv3.Op) func() error { return func() error { _, err := etcd.Do(ctx, op); return err } }
	kinds := []struct {
		name         string
		callers      int
		call         func() error
		done, failed atomic.Int64
	}{
		{name: "silent connections", callers: 2000, call: func() error { return raw("", time.Minute) }},
		{name: "half a request", callers: 200, call: func() error { return raw("POST / HTTP/1.1\r\n", time.Minute) }},
		{name: "wrong frames", callers: 4, call: func() error { return raw(preface+huge[:999], 0) }},
		{name: "lists", callers: 32, call: do(clientv3.OpGet("k/", clientv3.WithPrefix()))},
		{name: "sorted lists", callers: 4, call: do(clientv3.OpGet("k/", sorted...))},
		{name: "lists in JSON", callers: 4, call: func() error { return post(`{"key":"AA==","range_end":"AA=="}`) }},
		{name: "puts", callers: 16, call: do(clientv3.OpPut("small", huge[:100]))},
		{name: "oversized puts", callers: 4, call: do(clientv3.OpPut("huge", huge))},
		{name: "oversized JSON", callers: 2, call: func() error { return post(`{"key":"` + huge + `"}`) }},
		{name: "wrong JSON", callers: 2, call: func() error { return post(`{"key":[[[`) }},
		{name: "unknown leases", callers: 4, call: do(clientv3.OpPut("leased", "", clientv3.WithLease(1)))},
	}
	var running sync.WaitGroup
	for i := range kinds {
		k := &kinds[i]
		for range k.callers {
			running.Go(func() {
				for ; ctx.Err() == nil; time.Sleep(5 * time.Millisecond) { // without it, this machine runs out of ports
					if k.done.Add(1); k.call() != nil {
						k.failed.Add(1)
					}
				}
			})
		}
	}
	return func() {
		running.Wait()
		for i := range kinds {
			t.Logf("%s: %d, of which %d failed", kinds[i].name, kinds[i].done.Load(), kinds[i].failed.Load())
		}
	}
}
