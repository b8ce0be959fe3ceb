// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
)

// etcdServer is the command line of server me.
func etcdServer(program, dir string, me int, peers, clients []string) []string {
	var all []string
	for i, p := range peers {
		all = append(all, fmt.Sprintf("m%d=http://%s", i, p))
	}
	client, peer := "http://"+clients[me], "http://"+peers[me]
	return []string{program, "--name", fmt.Sprintf("m%d", me), "--data-dir", dir,
		"--listen-client-urls", client, "--advertise-client-urls", client,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
		"--initial-cluster", strings.Join(all, ","), "--log-level", "error"}
}

// etcd is a client of one server. It speaks gRPC by itself, because etcd's client needs 150 packages. Its connections
// take turns, because one alone limits the rate.
type etcd struct {
	url      string
	conns    [8]http.Client
	requests atomic.Uint32
}

func openEtcd(address string) store {
	e := &etcd{url: "http://" + address}
	for i := range e.conns {
		t := &http.Transport{Protocols: new(http.Protocols), DisableCompression: true}
		t.Protocols.SetUnencryptedHTTP2(true)
		e.conns[i].Transport = t
	}
	return e
}

// call sends a request and returns the response, both in Protocol Buffers. gRPC puts a zero and the length before each.
func (e *etcd) call(ctx context.Context, method string, request []byte) ([]byte, error) {
	body := append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(request))), request...)
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, e.url+"/etcdserverpb."+method, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header["Content-Type"], r.Header["Te"] = []string{"application/grpc"}, []string{"trailers"}
	response, err := e.conns[e.requests.Add(1)%uint32(len(e.conns))].Do(r)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	b, err := io.ReadAll(response.Body)
	if status := response.Trailer.Get("Grpc-Status"); err == nil && (status != "0" || len(b) < 5) {
		err = fmt.Errorf("%s: gRPC status %s: %s", method, status, response.Trailer.Get("Grpc-Message"))
	}
	if err != nil {
		return nil, err
	}
	return b[5:], nil
}

// appendField appends a field of type string, bytes or message.
func appendField(b []byte, number byte, value []byte) []byte {
	return append(binary.AppendUvarint(append(b, number<<3|2), uint64(len(value))), value...)
}

// field returns a field of type string, bytes or message, or nil. All fields must be of these types or varints.
func field(b []byte, number byte) []byte {
	for len(b) > 0 {
		tag := b[0]
		value, n := binary.Uvarint(b[1:])
		b = b[1+n:]
		if tag&7 == 0 {
			continue
		}
		if tag>>3 == number {
			return b[:value]
		}
		b = b[value:]
	}
	return nil
}

func (e *etcd) put(ctx context.Context, keys []string, value string) error {
	var puts [][]byte
	for _, k := range keys {
		puts = append(puts, appendField(appendField(nil, 1, []byte(k)), 2, []byte(value))) // PutRequest
	}
	if len(keys) == 1 {
		_, err := e.call(ctx, "KV/Put", puts[0])
		return err
	}
	var txn []byte
	for _, p := range puts {
		txn = appendField(txn, 2, appendField(nil, 2, p)) // RequestOp in TxnRequest.success
	}
	_, err := e.call(ctx, "KV/Txn", txn)
	return err
}

func (e *etcd) get(ctx context.Context, key string) (int, error) {
	b, err := e.call(ctx, "KV/Range", appendField(nil, 1, []byte(key)))
	return len(field(field(b, 2), 5)), err // RangeResponse.kvs, KeyValue.value
}

// peek reads the copy of this client's server.
func (e *etcd) peek(ctx context.Context, key string) (int, error) {
	b, err := e.call(ctx, "KV/Range", append(appendField(nil, 1, []byte(key)), 7<<3, 1)) // serializable
	return len(field(field(b, 2), 5)), err
}

func (e *etcd) leads(context.Context) bool {
	r, err := http.Post(e.url+"/v3/maintenance/status", "application/json", strings.NewReader("{}"))
	if err != nil {
		return false
	}
	defer r.Body.Close()
	var s struct {
		Leader string
		Header struct {
			Member string `json:"member_id"`
		}
	}
	return json.NewDecoder(r.Body).Decode(&s) == nil && s.Leader != "" && s.Leader == s.Header.Member
}
