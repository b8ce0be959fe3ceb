// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"testing"

	"evensong/internal/proto/data"
)

// BenchmarkChange applies updates of a map that a client has a copy of, 32 at a time.
func BenchmarkChange(b *testing.B) {
	const together = 32
	m, fx := New(1), &Effects{}
	m.HandleInput(&Input{Kind: InputStatus, Status: Status{Commits: true}, Epoch: 1 << 20}, fx)
	m.HandleInput(&Input{Kind: InputConnOpened, Conn: 1}, fx)
	m.HandleInput(&Input{Kind: InputOpen, Conn: 1, Open: &Open{Copy: 1, Kind: uint8(data.Map), Space: "s", Object: "m"}}, fx)
	m.HandleInput(&Input{Kind: InputEntries, Entries: [][]byte{data.AppendRegister(nil, 7)}}, fx)
	client, number, value := m.state.Registration(7), uint64(0), make([]byte, 100)
	for b.Loop() {
		in := Input{Kind: InputEntries}
		for range together {
			number++
			o := data.Operation{Client: client, Number: number, Confirmed: number - 1, Space: "s", Object: "m"}
			in.Entries = append(in.Entries, o.AppendPut(nil, "key", value))
		}
		fx := &Effects{}
		m.HandleInput(&in, fx)
		if len(fx.Frames) != 1 || len(fx.Frames[0].Bytes) < together*len(value) {
			b.Fatalf("%d frames", len(fx.Frames))
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*together), "ns/update")
}
