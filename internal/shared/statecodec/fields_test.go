// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
)

// generated looks like a message from protoc.
type generated struct {
	state int
	Text  string
}

func (g *generated) ProtoReflect() int { return g.state }

func TestProtobufNeedsCodec(t *testing.T) {
	for _, err := range []error{
		CheckValues(JSON{}, reflect.TypeFor[*generated]()),
		CheckValues(JSON{}, reflect.TypeFor[struct{ Batch []*generated }]()),
		checkState(JSON{}, &generated{}),
	} {
		if !strings.Contains(fmt.Sprint(err), "WithCodec") {
			t.Error("the error lacks the remedy: ", err)
		}
	}
}
