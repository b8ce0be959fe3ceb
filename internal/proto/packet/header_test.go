// SPDX-License-Identifier: Apache-2.0

package packet

import (
	"bytes"
	"errors"
	"testing"

	"evensong/internal/proto/evs"
)

// refusesPrefixes requires that parse accepts no proper prefix of b.
func refusesPrefixes[T any](t *testing.T, parse func([]byte) (T, error), b []byte) {
	t.Helper()
	for n := range b {
		if _, err := parse(b[:n]); err == nil {
			t.Fatalf("accepted %d of %d bytes", n, len(b))
		}
	}
}

// The level arrives. A packet that lacks one of the flags has none, because the place of the level may have a hash.
func TestHeaderLevel(t *testing.T) {
	b := make([]byte, HeaderSize)
	s := NewSealer("c", evs.ProcID{Name: "a", Inc: 5})
	for what, row := range map[string]struct {
		seal  func()
		level uint8
		flags Flags
	}{
		"join":                 {func() { s.SealJoin(b, KindJoin, 9, InPlace|Kept, 0xff) }, 9, InPlace | Kept},
		"commit":               {func() { s.SealCommit(b, 5) }, 5, 0},
		"data":                 {func() { s.Seal(b, KindData) }, 0, 0},
		"probe without a flag": {func() { s.seal(b, KindProbe, baseFlags>>1, 0xffff) }, 0, 0},
		"commit without level": {func() { s.seal(b, KindCommit, baseFlags, 0xffff) }, 0, 0},
	} {
		row.seal()
		if h, _, err := Open(ClusterID("c"), b); err != nil || h.Level != row.level || h.Flags != row.flags {
			t.Errorf("%s: %+v, %v", what, h, err)
		}
	}
}

// For each reason, Open refuses a datagram with a separate error, and does not change its bytes.
func TestOpenRefuses(t *testing.T) {
	for want, spoil := range map[error]func(b []byte) []byte{
		ErrShort:    func(b []byte) []byte { return b[:HeaderSize-1] },
		ErrMagic:    func(b []byte) []byte { b[1]++; return b },
		ErrVersion:  func(b []byte) []byte { b[2] = Version + 1; return b },
		ErrKind:     func(b []byte) []byte { b[3] = byte(kindEnd); return b },
		ErrCluster:  func(b []byte) []byte { b[8]++; return b },
		ErrSealed:   func(b []byte) []byte { b[32] = 1; return b },
		ErrChecksum: func(b []byte) []byte { b[len(b)-1]++; return b },
	} {
		b := append(make([]byte, HeaderSize), "body"...)
		NewSealer("c", evs.ProcID{Name: "a", Inc: 5}).Seal(b, KindProbe)
		if h, body, err := Open(ClusterID("c"), b); err != nil || h.Kind != KindProbe || h.Sender != 5 || string(body) != "body" {
			t.Fatalf("as it was sealed: %+v, %q, %v", h, body, err)
		}
		b = spoil(b)
		before := bytes.Clone(b)
		if h, body, err := Open(ClusterID("c"), b); !errors.Is(err, want) || h != (Header{}) || body != nil {
			t.Errorf("%v, want %v", err, want)
		}
		if !bytes.Equal(b, before) {
			t.Errorf("%v: the datagram was changed", want)
		}
	}
}
