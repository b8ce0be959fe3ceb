// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"bytes"
	"math"
	"runtime"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// listOf returns a transaction's answer with a list and the longest possible numbers.
func listOf(keys, valueBytes int) *pb.TxnResponse {
	const n = math.MinInt64
	list := &pb.RangeResponse{Header: &pb.ResponseHeader{ClusterId: math.MaxUint64}, Count: n, More: true}
	for range keys {
		list.Kvs = append(list.Kvs, &mvccpb.KeyValue{
			Key: []byte("k"), Value: make([]byte, valueBytes), CreateRevision: n, ModRevision: n, Version: n, Lease: n,
		})
	}
	return &pb.TxnResponse{Responses: []*pb.ResponseOp{{Response: &pb.ResponseOp_ResponseRange{ResponseRange: list}}}}
}

func TestLargeJSONIsNotCopied(t *testing.T) {
	list := listOf(400, 10_000)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	text, err := new(marshaler).Marshal(list)
	runtime.ReadMemStats(&after)
	if err != nil {
		t.Fatal(err)
	}
	// Besides the result, base64 allocates each value twice.
	factor := float64(after.TotalAlloc-before.TotalAlloc) / float64(len(text))
	if factor > 3.8 {
		t.Errorf("the encoding has allocated %.1f times its length", factor)
	}
	var decoded pb.TxnResponse
	err = protojson.Unmarshal(text, &decoded)
	isIntact := err == nil && proto.Equal(&decoded, list)
	if !isIntact || !bytes.HasSuffix(text, []byte("}\n")) {
		t.Errorf("the text is not one line with the list: %v", err)
	}
}

func TestJSONBufferFits(t *testing.T) {
	for _, valueBytes := range []int{0, 1, 2, 3, 1000} {
		list := listOf(10, valueBytes)
		text, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(list)
		if err != nil {
			t.Fatal(err)
		}
		bound := jsonBytes(list.ProtoReflect())
		if bound < len(text) || bound > len(text)*5/4 {
			t.Errorf("values of %d bytes: the bound is %d, and the length %d", valueBytes, bound, len(text))
		}
	}
}
