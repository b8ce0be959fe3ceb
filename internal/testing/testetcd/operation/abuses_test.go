// SPDX-License-Identifier: Apache-2.0

package operation

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"
)

// The clients of TestMix. Each one ends by itself, or with its context.
var abuses = []struct {
	name string
	do   func(ctx context.Context, m *mix, r *rand.Rand) error
}{
	{"whole lists", func(ctx context.Context, m *mix, r *rand.Rand) error {
		return m.each(ctx, 1+r.IntN(8), 0, "KV/Range", prefixRange("/"))
	}},
	{"sorted lists", func(ctx context.Context, m *mix, r *rand.Rand) error {
		q := prefixRange(somePrefix(r))
		q.SortTarget = pb.RangeRequest_MOD
		q.SortOrder = pb.RangeRequest_DESCEND
		return m.each(ctx, 2, 0, "KV/Range", q)
	}},
	{"slow lists", func(ctx context.Context, m *mix, r *rand.Rand) error {
		return m.each(ctx, 6, 500_000, "KV/Range", prefixRange(somePrefix(r)))
	}},
	{"paused lists", func(ctx context.Context, m *mix, r *rand.Rand) error {
		return m.each(ctx, 4, paused, "KV/RangeStream", prefixRange(somePrefix(r)))
	}},
	{"paused pages", func(ctx context.Context, m *mix, _ *rand.Rand) error {
		q := prefixRange("/k/1000/")
		q.Limit = 500
		c := m.connect()
		defer c.close()
		return together(300, func(int) error { return c.call(ctx, "KV/Range", q, paused) })
	}},
	{"lists in JSON", func(ctx context.Context, m *mix, r *rand.Rand) error {
		q := prefixRange(somePrefix(r))
		body := fmt.Sprintf(`{"key":%q,"range_end":%q,"limit":%d}`, base64.StdEncoding.EncodeToString(q.Key),
			base64.StdEncoding.EncodeToString(q.RangeEnd), r.IntN(3)*10_000)
		return together(4, func(int) error { return m.post(ctx, "kv/range", body) })
	}},
	{"paused watchers", func(ctx context.Context, m *mix, _ *rand.Rand) error {
		return m.each(ctx, 20, paused, "Watch/Watch", watchOf("/"))
	}},
	{"many streams", func(ctx context.Context, m *mix, r *rand.Rand) error {
		c := m.connect()
		defer c.close()
		rate := -r.IntN(2)
		return together(min(10*m.mib, 10_000), func(i int) error {
			prefix := fmt.Sprintf("/other/%d/", i)
			if i%20 == 0 {
				prefix = "/churn/"
			}
			return c.call(ctx, "Watch/Watch", watchOf(prefix), rate)
		})
	}},
	{"many watchers", func(ctx context.Context, m *mix, _ *rand.Rand) error {
		var requests []proto.Message
		for i := range 10_000 {
			requests = append(requests, watchOf(fmt.Sprintf("/other/%d/", i)))
		}
		c := m.connect()
		defer c.close()
		return c.send(ctx, "Watch/Watch", encode(requests...), 0)
	}},
	{"deletes", func(ctx context.Context, m *mix, _ *rand.Rand) error {
		m.churning.Lock()
		defer m.churning.Unlock()
		err := m.putChurn(ctx, 0)
		_, deleteErr := m.etcd.Delete(m.alive, "/churn/", clientv3.WithPrefix(), clientv3.WithPrevKV())
		return errors.Join(err, deleteErr)
	}},
	{"revocations", func(ctx context.Context, m *mix, _ *rand.Rand) error {
		m.churning.Lock()
		defer m.churning.Unlock()
		lease, err := m.etcd.Grant(ctx, 60)
		if err != nil {
			return err
		}
		err = m.putChurn(ctx, lease.ID)
		_, revokeErr := m.etcd.Revoke(m.alive, lease.ID)
		return errors.Join(err, revokeErr)
	}},
	{"rewrites", func(ctx context.Context, m *mix, r *rand.Rand) (err error) {
		for ; err == nil; time.Sleep(20 * time.Millisecond) {
			i := r.IntN(len(valueSizes))
			first := r.IntN(m.keys[i])
			var puts []clientv3.Op
			for k := range min(20, 50_000/valueSizes[i]) { // far apart, so each put copies a leaf that a view has
				key := mixKey(valueSizes[i], (first+k*101)%m.keys[i])
				puts = append(puts, clientv3.OpPut(key, strings.Repeat("y", valueSizes[i])))
			}
			_, err = m.etcd.Txn(ctx).Then(puts...).Commit()
		}
		return err
	}},
	{"far too many operations", func(ctx context.Context, m *mix, _ *rand.Rand) error {
		return together(16, func(int) error {
			c := m.connect()
			defer c.close()
			return c.send(ctx, "KV/Txn", manyComparisons(), 0)
		})
	}},
	{"exports", func(ctx context.Context, m *mix, _ *rand.Rand) error {
		cmd := m.c.Command("data", "export", "-s", m.d.Addr, "--space", "etcd")
		err := cmd.Start()
		if err != nil {
			return err
		}
		defer context.AfterFunc(ctx, func() { _ = cmd.Process.Signal(os.Kill) })()
		return cmd.Wait()
	}},
}

var manyComparisons = sync.OnceValue(func() []byte {
	return encode(&pb.TxnRequest{Compare: slices.Repeat([]*pb.Compare{{Key: []byte("k")}}, 400_000)})
})

// abuse runs one random client after another, and counts their outcomes.
func (m *mix) abuse(ctx context.Context, r *rand.Rand) {
	for ctx.Err() == nil {
		a := abuses[r.IntN(len(abuses))]
		m.count(ctx, r, a.name, func(ctx context.Context) error {
			return a.do(ctx, m, rand.New(rand.NewPCG(r.Uint64(), 0)))
		})
	}
}

// count runs a client for a random time, counts its outcome, and pauses.
func (m *mix) count(ctx context.Context, r *rand.Rand, name string, do func(context.Context) error) {
	limited, cancel := context.WithTimeout(ctx, time.Duration(2+r.IntN(18))*time.Second)
	err := do(limited)
	outcome := "done"
	if limited.Err() != nil {
		outcome = "went on until the end"
	} else if err != nil {
		outcome = fmt.Sprintf("%.24s", err)
	}
	cancel()
	m.mu.Lock()
	m.outcomes[name+": "+outcome]++
	m.mu.Unlock()
	time.Sleep(time.Duration(r.IntN(1000)) * time.Millisecond)
}

func somePrefix(r *rand.Rand) string {
	return fmt.Sprintf("/k/%d/", valueSizes[r.IntN(len(valueSizes))])
}

func watchOf(prefix string) *pb.WatchRequest {
	q := prefixRange(prefix)
	create := &pb.WatchCreateRequest{Key: q.Key, RangeEnd: q.RangeEnd, PrevKv: true}
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}
}

// together runs n calls at once, and returns one of their errors.
func together(n int, call func(int) error) error {
	errs := make([]error, n)
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() { errs[i] = call(i) })
	}
	all.Wait()
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// each makes a call on each of n new connections.
func (m *mix) each(ctx context.Context, n, rate int, method string, request proto.Message) error {
	return together(n, func(int) error {
		c := m.connect()
		defer c.close()
		return c.call(ctx, method, request, rate)
	})
}

func (m *mix) post(ctx context.Context, path, body string) error {
	request, _ := http.NewRequestWithContext(ctx, http.MethodPost, m.d.URL+"/v3/"+path, strings.NewReader(body))
	answer, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	_, err = io.Copy(io.Discard, answer.Body)
	if answer.StatusCode != http.StatusOK {
		return errors.New(answer.Status)
	}
	return err
}

// A rawClient speaks gRPC, and drops the answers as they come. So it needs little of the machine.
type rawClient struct {
	*http.Transport
	url   string
	close func() // also ends a connection that is not idle yet
}

func (m *mix) connect() rawClient {
	t := &http.Transport{Protocols: &http.Protocols{}, MaxConnsPerHost: 1}
	t.Protocols.SetUnencryptedHTTP2(true)
	t.HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: 256 << 10}
	open, end := context.WithCancel(m.t.Context())
	t.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		if err == nil {
			context.AfterFunc(open, func() { _ = conn.Close() })
		}
		return conn, err
	}
	return rawClient{t, m.d.URL, end}
}

func encode(requests ...proto.Message) (body []byte) {
	for _, r := range requests {
		b, _ := proto.Marshal(r)
		body = append(binary.BigEndian.AppendUint32(append(body, 0), uint32(len(b))), b...)
	}
	return body
}

// paused is the rate of a client that never reads.
const paused = -1

// call reads the answers with so many bytes a second; zero: as fast as it can.
func (c rawClient) call(ctx context.Context, method string, request proto.Message, rate int) error {
	return c.send(ctx, method, encode(request), rate)
}

func (c rawClient) send(ctx context.Context, method string, body []byte, rate int) error {
	request, _ := http.NewRequestWithContext(ctx, http.MethodPost, c.url+"/etcdserverpb."+method, bytes.NewReader(body))
	request.Header.Set("Content-Type", "application/grpc")
	answer, err := c.RoundTrip(request)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if rate == paused {
		<-ctx.Done()
		return ctx.Err()
	}
	for rate > 0 && err == nil {
		time.Sleep(100 * time.Millisecond)
		_, err = io.CopyN(io.Discard, answer.Body, int64(rate/10))
	}
	_, err = io.Copy(io.Discard, answer.Body)
	text := answer.Header.Get("Grpc-Message") + answer.Trailer.Get("Grpc-Message")
	if text != "" {
		return errors.New(text)
	}
	return err
}
