// SPDX-License-Identifier: Apache-2.0

package packet

import (
	"bytes"
	"encoding/binary"
	"errors"
	"testing"

	"evensong/internal/proto/evs"
)

// The features of a packet arrive. A packet without features reads like one of an old daemon.
func TestHeaderFeatures(t *testing.T) {
	b := append(make([]byte, HeaderSize), "body"...)
	s := NewSealer("c", evs.ProcID{Name: "a", Inc: 5})
	for _, want := range []evs.Features{0, 1, 0x8001, 0xffff, evs.Level1, evs.NewFeatures(0xffff, 9)} {
		s.SealJoin(b, KindJoin, want, 0xff)
		if h, _, err := Open(ClusterID("c"), b); err != nil || h.Features != want {
			t.Errorf("features %v: %v, %v", want, h.Features, err)
		}
	}
	s.Seal(b, KindData)
	if h, _, err := Open(ClusterID("c"), b); err != nil || h.Features != 0 {
		t.Errorf("no features: %v, %v", h.Features, err)
	}
}

// A Commit token has a level only while no released daemon has passed it on. Such a daemon keeps only the flags that it
// offers, and writes the hash of its name in place of the level.
func TestCommitLevel(t *testing.T) {
	b := make([]byte, HeaderSize)
	s := NewSealer("c", evs.ProcID{Name: "a", Inc: 5})
	opened := func() evs.Features {
		h, _, err := Open(ClusterID("c"), b)
		if err != nil {
			t.Fatal(err)
		}
		return h.Features
	}
	for _, want := range []evs.Features{0, evs.Level0, evs.Level1, evs.NewFeatures(evs.Level0.Flags(), 3)} {
		s.SealCommit(b, want)
		if got := opened(); got != want {
			t.Errorf("got %v, want %v", got, want)
		}
		flags := binary.LittleEndian.Uint16(b[4:])
		s.seal(b, KindCommit, flags&evs.Level0.Flags(), 0xffff)
		if got := opened(); got != want&evs.Level0 {
			t.Errorf("%v behind a released daemon: %v", want, got)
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
