// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"reflect"
	"testing"
)

// generated looks like a message from protoc.
type generated struct {
	state int
	Text  string
}

func (g *generated) ProtoReflect() int { return g.state }

func TestProtobufNeedsCodec(t *testing.T) {
	for i, err := range []error{
		CheckValues(JSON{}, reflect.TypeFor[*generated]()),
		CheckValues(JSON{}, reflect.TypeFor[struct{ Batch []*generated }]()),
		CheckState(JSON{}, &generated{}),
	} {
		wantError(t, i, err, "WithCodec")
	}
}
