// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"iter"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"evensong/internal/server/budget"
	"evensong/internal/server/setup"
)

// Each request has its memory reserved before it is read, at the size that it has when it is decoded.

const (
	// A request up to smallBytes, with up to fewOps operations, is a part of the overhead of its call.
	smallBytes = 2 << 10
	fewOps     = 4
	grpcFactor = setup.EtcdRequestFactor
	// mostCompression is the highest ratio of gzip.
	mostCompression = 1032
)

// A wireStream is a stream of gRPC's transport. Unlike RecvMsg, it reports a message's length before reading it.
type wireStream interface {
	ReadMessageHeader(header []byte) error
	Read(n int) (mem.BufferSlice, error)
	RecvCompress() string
	HeaderWireLength() int
}

// checkWire logs one error if this program's version of gRPC has no wireStream. The port then reserves no memory.
func (s *server) checkWire(r *request) {
	if r.wire != nil || r.pipe != nil {
		return
	}
	s.wireLog.Do(func() {
		s.log.Error("the port for etcd's clients cannot reserve memory for requests, so large ones can exhaust it; "+
			"build the program with the version of google.golang.org/grpc that the module etcdapi requires",
			"reason", "gRPC "+grpc.Version+" lacks ReadMessageHeader, Read, RecvCompress or HeaderWireLength")
	})
}

// RecvMsg implements grpc.ServerStream.
func (r *request) RecvMsg(m any) error {
	message := m.(proto.Message)
	if r.wire == nil { // in JSON, serveJSON has reserved the memory
		err := r.ServerStream.RecvMsg(m)
		size := proto.Size(message)
		r.counts.received.Add(uint64(size))
		if !r.method.ClientStreams {
			r.bytes = size
		}
		return err
	}
	err := r.receive(message)
	isCut := errors.Is(err, io.ErrUnexpectedEOF) || (errors.Is(err, io.EOF) && !r.method.ClientStreams)
	switch {
	case isCut:
		return status.Error(codes.Internal, "the request is incomplete")
	case errors.Is(err, io.EOF):
		return io.EOF
	}
	return clientError(err)
}

func (r *request) receive(message proto.Message) error {
	err := r.wire.ReadMessageHeader(r.prefix[:])
	if err != nil {
		return err
	}
	length := binary.BigEndian.Uint32(r.prefix[1:])
	receiveBytes := r.limits.MessageBytes()
	if int64(length) > int64(receiveBytes) {
		return status.Errorf(codes.ResourceExhausted, "grpc: received message larger than max (%d vs. %d)",
			length, receiveBytes)
	}
	isCompressed := r.prefix[0] != 0
	most := int(length)
	if isCompressed {
		most = int(min(int64(receiveBytes), int64(most)*mostCompression))
	}
	_, isTxn := message.(*pb.TxnRequest)
	if r.method.lasts && isCompressed { // only until keepRoom knows the size
		hold, err := r.client.account.Take(r.ctx, budget.Request, requestCost(grpcFactor, most, 0))
		if err != nil {
			return err
		}
		defer hold.Release()
		most = int(length)
	}
	err = r.makeRoom(int(length), most, isTxn)
	if err != nil {
		return err
	}
	whole, err := r.read(int(length), isCompressed)
	if err != nil {
		return err
	}
	defer whole.Free()
	r.counts.received.Add(uint64(length))
	err = r.keepRoom(whole.ReadOnlyData(), isTxn)
	if err != nil {
		return err
	}
	err = proto.UnmarshalOptions{Merge: true, DiscardUnknown: true}.Unmarshal(whole.ReadOnlyData(), message)
	if err != nil {
		return status.Errorf(codes.Internal, "grpc: failed to unmarshal the received message: %v", err)
	}
	return nil
}

// makeRoom reserves the memory for a message. length is its size on the wire, and most bounds its decompressed size.
func (r *request) makeRoom(length, most int, isTxn bool) (err error) {
	if most <= smallBytes {
		return r.awaitTurn()
	}
	if r.method.lasts { // a stream can keep the message indefinitely, so no other request may wait for that memory
		return r.raiseOverhead(grpcFactor * most)
	}
	err = r.raiseOverhead(min(length, streamWindow)) // gRPC buffers that much while the request waits
	if err == nil {
		err = r.awaitTurn()
	}
	if err != nil {
		return err
	}
	ops := 0
	if isTxn {
		ops = opsBeforeReading(most, r.limits.AllOps())
	}
	r.asked, err = r.client.account.Take(r.ctx, budget.Request, requestCost(grpcFactor, most, ops))
	return err
}

// opsBeforeReading returns the number of operations for which an unread transaction reserves memory.
// A short transaction can wait for more memory afterwards, because its overhead covers its bytes.
func opsBeforeReading(length, most int) int {
	if length <= streamWindow {
		return fewOps
	}
	return most
}

// keepRoom adapts the reservation to a received message. It refuses far too many operations before decoding.
func (r *request) keepRoom(message []byte, isTxn bool) (err error) {
	if r.method.lasts {
		return r.raiseOverhead(requestCost(grpcFactor, len(message), 0))
	}
	ops := 0
	if isTxn {
		ops = countOps(message, mostNesting, r.limits.AllOps())
	}
	if ops > r.limits.AllOps() {
		return rpctypes.ErrGRPCTooManyOps
	}
	r.bytes = len(message)
	r.asked, err = r.client.fitRequest(r.ctx, r.asked, requestCost(grpcFactor, len(message), ops))
	return err
}

// requestCost returns the memory that a request needs beyond the overhead of its call.
func requestCost(factor, length, ops int) int {
	if length <= smallBytes && ops <= fewOps {
		return 0
	}
	return factor*length + ops*setup.EtcdOpBytes
}

// fitRequest resizes the old hold of a request, or waits for a new hold if that fails.
func (c *client) fitRequest(ctx context.Context, old *budget.Hold, bytes int) (*budget.Hold, error) {
	isResized := old.TryResize(bytes)
	if isResized {
		return old, nil
	}
	return c.account.Take(ctx, budget.Request, bytes)
}

// read reads the bytes of a message.
func (r *request) read(length int, isCompressed bool) (mem.Buffer, error) {
	var all mem.BufferSlice
	defer func() { all.Free() }()
	account := r.client.account
	account.Owe(length)
	for left := length; left > 0; {
		n := min(left, pieceBytes)
		part, err := r.wire.Read(n)
		if err != nil {
			account.Pay(left)
			if errors.Is(err, io.EOF) {
				return nil, io.ErrUnexpectedEOF
			}
			return nil, err
		}
		account.Pay(n)
		left -= n
		if all == nil {
			all = part
		} else {
			all = append(all, part...)
		}
	}
	if isCompressed {
		return r.decompress(all)
	}
	return all.MaterializeToBuffer(mem.DefaultBufferPool()), nil
}

func (r *request) decompress(compressed mem.BufferSlice) (mem.Buffer, error) {
	if r.wire.RecvCompress() != gzip.Name {
		return nil, status.Error(codes.Unimplemented, "the request is compressed in an unknown way; use gzip, or none")
	}
	in := compressed.Reader()
	defer in.Close()
	receiveBytes := r.limits.MessageBytes()
	var out bytes.Buffer
	plain, err := encoding.GetCompressor(gzip.Name).Decompress(in)
	if err == nil {
		_, err = out.ReadFrom(io.LimitReader(plain, int64(receiveBytes)+1))
	}
	switch {
	case err != nil:
		return nil, status.Errorf(codes.Internal, "grpc: failed to decompress the message: %v", err)
	case out.Len() > receiveBytes:
		return nil, status.Errorf(codes.ResourceExhausted, "grpc: received message after decompression larger than max %d",
			receiveBytes)
	}
	return mem.SliceBuffer(out.Bytes()), nil
}

// countOps counts the comparisons and operations of an encoded TxnRequest, also the nested ones. It stops above
// most. A nesting beyond depth also gives a count above most. The decoder reports faults in the encoding.
func countOps(txn []byte, depth, most int) (ops int) {
	const compareField, nestedField = 1, 4
	if depth < 0 {
		return most + 1
	}
	for field, item := range messagesIn(txn) {
		ops++
		for kind, nested := range messagesIn(item) {
			if field != compareField && kind == nestedField && ops <= most {
				ops += countOps(nested, depth-1, most)
			}
		}
		if ops > most {
			break
		}
	}
	return ops
}

// messagesIn yields the fields of an encoded message that have a length.
func messagesIn(b []byte) iter.Seq2[protowire.Number, []byte] {
	return func(yield func(protowire.Number, []byte) bool) {
		for {
			field, kind, n := protowire.ConsumeField(b)
			if n < 0 {
				return
			}
			if kind == protowire.BytesType {
				_, _, tag := protowire.ConsumeTag(b)
				value, _ := protowire.ConsumeBytes(b[tag:])
				if !yield(field, value) {
					return
				}
			}
			b = b[n:]
		}
	}
}
