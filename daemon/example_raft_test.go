// SPDX-License-Identifier: Apache-2.0

package daemon_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"log"
	"net/netip"

	"evensong/daemon"
	"evensong/replicated"
)

// Meter is a state machine with binary operations, results and snapshots.
type Meter struct {
	Applied uint64 // the applied index, which snapshots must include
	Total   int64
}

// Apply adds an amount, and returns the total. A malformed operation adds zero.
func (m *Meter) Apply(_ replicated.Moment, operation []byte) []byte {
	m.Applied++
	amount, _ := binary.Varint(operation)
	m.Total += amount
	return binary.AppendVarint(nil, m.Total)
}

func (m *Meter) Snapshot(w io.Writer) error { return binary.Write(w, binary.BigEndian, m) }
func (m *Meter) Restore(r io.Reader) error  { return binary.Read(r, binary.BigEndian, m) }

// Keep the binary operations and the applied index of a program that has used a Raft library.
func Example_comingFromRaft() {
	ctx := context.Background()
	check := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}
	cfg := daemon.Config{Name: "a", Voters: []string{"a"}, Bind: netip.MustParseAddrPort("127.0.0.1:0")}
	cfg.DataInMemory = true // a service sets StateDir
	d, err := daemon.Start(ctx, cfg)
	check(err)
	defer d.Close()
	s, err := d.Open(ctx, "shop", replicated.WithCodec(replicated.Raw{}))
	check(err)
	meter, err := replicated.OpenMachine(ctx, s, "meter", func() *Meter { return &Meter{} })
	check(err)

	for _, amount := range []int64{500, -200} {
		result, err := meter.Do(ctx, binary.AppendVarint(nil, amount))
		check(err)
		total, _ := binary.Varint(result)
		fmt.Println("total", total)
	}
	check(meter.Read(ctx, func(m *Meter) { fmt.Println("applied", m.Applied) }))
	// Output:
	// total 500
	// total 300
	// applied 2
}
