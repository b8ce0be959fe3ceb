// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"encoding/binary"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"

	"evensong/internal/proto/data"
)

// The port encodes keys directly from the store into protobuf's wire format. The generated structures would need
// several times the memory of a list, and most of its processor time. Each function names its message of etcd's API,
// and the numbers are the fields of that message.

const (
	// blockBytes is the size of the blocks of a long answer. Each one is reused as soon as the client has read it.
	blockBytes = 64 << 10
	// keyValueBytes bounds what a KeyValue needs in an answer beside its key and value. Revisions are below 2^53.
	keyValueBytes = 5 + 4 + 5 + 3*9 + 11
	// tagBytes bounds the bytes of a KeyValue that data.Size omits: the field numbers and the total length.
	tagBytes = 7 + 4
	// resultBytes bounds what the result of an operation needs beside its keys.
	resultBytes = 96
)

// freeBlocks keeps a few blocks. A sync.Pool would keep all blocks of a long list, beyond their reservation.
var freeBlocks = make(chan []byte, 32)

func newBlock() []byte {
	select {
	case b := <-freeBlocks:
		return b
	default:
		return make([]byte, 0, blockBytes)
	}
}

func freeBlock(b []byte) {
	select {
	case freeBlocks <- b[:0]:
	default:
	}
}

func numberSize[N int64 | uint64](n N) int {
	if n == 0 {
		return 0
	}
	return 1 + protowire.SizeVarint(uint64(n))
}

// appendNumber appends a field with a number, unless that is zero. All fields here have numbers below 16.
func appendNumber[N int64 | uint64](b []byte, field byte, n N) []byte {
	if n == 0 {
		return b
	}
	return binary.AppendUvarint(append(b, field<<3), uint64(n))
}

// fieldSize returns the encoded size of a length-delimited field.
func fieldSize(length int) int { return 1 + protowire.SizeBytes(length) }

// appendLength appends the tag and the length of a length-delimited field.
func appendLength(b []byte, field byte, length int) []byte {
	return binary.AppendUvarint(append(b, field<<3|byte(protowire.BytesType)), uint64(length))
}

func numberOf(isTrue bool) int64 {
	if isTrue {
		return 1
	}
	return 0
}

// headerSize is the length of a ResponseHeader.
func headerSize(h *pb.ResponseHeader) int {
	return numberSize(h.ClusterId) + numberSize(h.MemberId) + numberSize(h.Revision) + numberSize(h.RaftTerm)
}

// appendHeader appends a ResponseHeader. It is the first field of each answer.
func appendHeader(b []byte, h *pb.ResponseHeader) []byte {
	b = appendLength(b, 1, headerSize(h))
	b = appendNumber(b, 1, h.ClusterId)
	b = appendNumber(b, 2, h.MemberId)
	b = appendNumber(b, 3, h.Revision)
	return appendNumber(b, 4, h.RaftTerm)
}

// keyValueSize is the length of a KeyValue.
func keyValueSize(kv *data.KeyValue) int {
	n := fieldSize(len(kv.Key)) + numberSize(kv.Create) + numberSize(kv.Mod) + numberSize(kv.Version) + numberSize(kv.Lease)
	if len(kv.Value) > 0 {
		n += fieldSize(len(kv.Value))
	}
	return n
}

// appendKeyValue appends a field with a KeyValue.
func appendKeyValue(b []byte, field byte, kv *data.KeyValue) []byte {
	return append(appendBeforeValue(b, field, kv), kv.Value...)
}

// appendBeforeValue is appendKeyValue without the bytes of the value, which come last.
func appendBeforeValue(b []byte, field byte, kv *data.KeyValue) []byte {
	b = appendLength(b, field, keyValueSize(kv))
	b = append(appendLength(b, 1, len(kv.Key)), kv.Key...)
	b = appendNumber(b, 2, kv.Create)
	b = appendNumber(b, 3, kv.Mod)
	b = appendNumber(b, 4, kv.Version)
	b = appendNumber(b, 6, kv.Lease)
	if len(kv.Value) > 0 {
		b = appendLength(b, 5, len(kv.Value))
	}
	return b
}

// encodedBytes bounds the length of the answer with a result.
func encodedBytes(r *data.Result, size data.Size) int {
	return size.Bytes + size.Keys*tagBytes + countResults(r)*resultBytes
}

func countResults(r *data.Result) int {
	n := 1
	for i := range r.Results {
		n += countResults(&r.Results[i])
	}
	return n
}

// An encoder collects the bytes of an answer in blocks.
type encoder struct {
	full    [][]byte
	last    []byte
	scratch []byte
}

// newEncoder returns an encoder for an answer. most bounds its length.
func newEncoder(most int) encoder {
	if most > blockBytes/4 {
		return encoder{}
	}
	return encoder{last: make([]byte, 0, most)}
}

// take returns the blocks, and empties the encoder.
func (e *encoder) take() [][]byte {
	all := append(e.full, e.last)
	e.full = nil
	e.last = nil
	return all
}

func (e *encoder) write(b []byte) {
	for len(b) > 0 {
		if len(e.last) == cap(e.last) {
			if e.last != nil {
				e.full = append(e.full, e.last)
			}
			e.last = newBlock()
		}
		n := min(len(b), cap(e.last)-len(e.last))
		e.last = append(e.last, b[:n]...)
		b = b[n:]
	}
}

func (e *encoder) keyValue(field byte, kv *data.KeyValue) {
	if len(kv.Key)+len(kv.Value)+keyValueBytes <= cap(e.last)-len(e.last) {
		e.last = appendKeyValue(e.last, field, kv)
		return
	}
	e.scratch = appendBeforeValue(e.scratch[:0], field, kv)
	e.write(e.scratch)
	e.write(kv.Value)
}

// keysField is the field with the keys in the answer to each kind of operation.
var keysField = [...]byte{data.OpRange: 2, data.OpPut: 2, data.OpDelete: 3}

// responseField is the field of ResponseOp for each kind of operation.
var responseField = [...]byte{data.OpRange: 1, data.OpPut: 2, data.OpDelete: 3, data.OpTxn: 4}

// appendSummary appends a RangeResponse, PutResponse, DeleteRangeResponse or TxnResponse without its lists.
func appendSummary(b []byte, kind data.OpKind, r *data.Result, h *pb.ResponseHeader) []byte {
	b = appendHeader(b, h)
	switch kind {
	case data.OpRange:
		b = appendNumber(b, 3, numberOf(r.More))
		b = appendNumber(b, 4, r.Count)
	case data.OpDelete:
		b = appendNumber(b, 2, r.Count)
	case data.OpTxn:
		b = appendNumber(b, 2, numberOf(r.Succeeded))
	case data.OpPut:
	}
	return b
}

// answer encodes the answer to an operation.
func (e *encoder) answer(op *data.Op, r *data.Result, h *pb.ResponseHeader) {
	var room [resultBytes]byte
	e.write(appendSummary(room[:0], op.Kind, r, h))
	if op.Kind != data.OpTxn {
		for kv := range r.All() {
			e.keyValue(keysField[op.Kind], kv)
		}
		return
	}
	ops := op.Txn.Branch(r.Succeeded)
	for i := range ops {
		inner := &r.Results[i]
		header := pb.ResponseHeader{Revision: inner.Revision}
		size := answerSize(&ops[i], inner, &header)
		e.write(appendLength(appendLength(room[:0], 3, fieldSize(size)), responseField[ops[i].Kind], size))
		e.answer(&ops[i], inner, &header)
	}
}

// answerSize returns the length of the answer to an operation.
func answerSize(op *data.Op, r *data.Result, h *pb.ResponseHeader) int {
	var room [resultBytes]byte
	n := len(appendSummary(room[:0], op.Kind, r, h))
	if op.Kind != data.OpTxn {
		for kv := range r.All() {
			n += fieldSize(keyValueSize(kv))
		}
		return n
	}
	ops := op.Txn.Branch(r.Succeeded)
	for i := range ops {
		inner := &r.Results[i]
		n += fieldSize(fieldSize(answerSize(&ops[i], inner, &pb.ResponseHeader{Revision: inner.Revision})))
	}
	return n
}

// rangeParts encodes the result of a range as messages RangeStreamResponse of about chunkBytes. The last one has the
// header and the count.
func rangeParts(r *data.Result, h *pb.ResponseHeader) (messages [][][]byte) {
	var e encoder
	size := 0
	cut := func() {
		messages = append(messages, append([][]byte{appendLength(nil, 1, size)}, e.take()...))
		size = 0
	}
	for kv := range r.All() {
		n := fieldSize(keyValueSize(kv))
		if size > 0 && size+n > chunkBytes {
			cut()
		}
		e.keyValue(keysField[data.OpRange], kv)
		size += n
	}
	summary := appendSummary(nil, data.OpRange, r, h)
	e.write(summary)
	size += len(summary)
	cut()
	return messages
}
