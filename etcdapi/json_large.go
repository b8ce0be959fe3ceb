// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"bytes"
	"encoding/base64"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Go cannot preempt a goroutine while it copies or grows a slice. A garbage collection waits for that goroutine, and
// keeps the daemon's loop stopped meanwhile. For a long list, that pause can exceed the token timeout. So a large unary
// answer gets its whole buffer at once, and fills it in pieces. The gateway still copies each message of a stream.

// joinParts is like slices.Concat, but Go can preempt it.
func joinParts(parts [][]byte) []byte {
	length := 0
	for _, part := range parts {
		length += len(part)
	}
	joined := bytes.NewBuffer(make([]byte, 0, length))
	for _, part := range parts {
		for b := range slices.Chunk(part, pieceBytes) {
			joined.Write(b) // Write is not inlined, so each call is a preemption point
		}
	}
	return joined.Bytes()
}

// jsonBuffer returns an empty buffer for a message and its newline. It returns nil for a small message.
func jsonBuffer(m proto.Message) []byte {
	if proto.Size(m) <= pieceBytes {
		return nil
	}
	return make([]byte, 0, jsonBytes(m.ProtoReflect())+1)
}

// jsonBytes bounds the length of a message in JSON, unless its strings need escapes.
func jsonBytes(m protoreflect.Message) int {
	length := len("{}")
	for field, value := range m.Range {
		length += len(field.Name()) + len(`"":[], `)
		if !field.IsList() {
			length += jsonValueBytes(field.Kind(), value)
			continue
		}
		list := value.List()
		for i := range list.Len() {
			length += jsonValueBytes(field.Kind(), list.Get(i)) + len(", ")
		}
	}
	return length
}

func jsonValueBytes(kind protoreflect.Kind, value protoreflect.Value) int {
	switch kind {
	case protoreflect.MessageKind: // etcd's API has no maps
		return jsonBytes(value.Message())
	case protoreflect.BytesKind:
		return base64.StdEncoding.EncodedLen(len(value.Bytes())) + len(`""`)
	case protoreflect.StringKind:
		return len(value.String()) + len(`""`)
	default: // numbers, booleans and enums
		return len(`"-9223372036854775808"`)
	}
}
