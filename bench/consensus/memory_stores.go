// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"maps"
	"strconv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"evensong/replicated"
)

// An opener opens a space at a daemon.
type opener func(ctx context.Context, space string, opts ...replicated.Option) (*replicated.Space, error)

// fillers are the loads of the part "memory" that use the library.
var fillers = map[string]func(context.Context, opener, filling) error{
	"maps": fillMaps, "machine": fillMachine(newTable), "freeze": fillMachine(newFreezingTable),
}

const (
	spaceBytes = 220 << 20 // stay below the limit for the maps of one space
	rowCost    = 80        // of a row beside its value
)

func fillMaps(ctx context.Context, open opener, r filling) error {
	all := make([]*replicated.Map[string], 1+r.count*(len(r.value)+rowCost)/spaceBytes)
	for i := range all {
		s, err := open(ctx, fmt.Sprint("rows", i))
		if err != nil {
			return err
		}
		defer s.Close()
		all[i], err = replicated.OpenMap[string](ctx, s, "rows")
		if err != nil {
			return err
		}
	}
	return r.writePasses(func(i int) error { return all[i%len(all)].Put(ctx, strconv.Itoa(i), r.value) })
}

func fillEtcd(ctx context.Context, address string, r filling) error {
	conn, err := dial(address)
	if err != nil {
		return err
	}
	defer conn.Close()
	kv := pb.NewKVClient(conn)
	return r.writePasses(func(i int) error {
		_, err := kv.Put(ctx, &pb.PutRequest{Key: []byte(strconv.Itoa(i)), Value: []byte(r.value)})
		return err
	})
}

func fillMachine[M interface {
	Apply(replicated.Moment, tableRow) bool
}](fresh func() M) func(context.Context, opener, filling) error {
	return func(ctx context.Context, open opener, r filling) error {
		s, err := open(ctx, "rows")
		if err != nil {
			return err
		}
		defer s.Close()
		m, err := replicated.OpenMachine(ctx, s, "rows", fresh)
		if err != nil {
			return err
		}
		return r.writePasses(func(i int) error {
			_, err := m.Do(ctx, tableRow{strconv.Itoa(i), r.value})
			return err
		})
	}
}

// A table is a state machine with default snapshots.
type table struct{ Rows map[string]string }

type tableRow struct{ Key, Value string }

func newTable() *table { return &table{Rows: map[string]string{}} }

// Apply stores a row.
func (t *table) Apply(_ replicated.Moment, r tableRow) bool {
	t.Rows[r.Key] = r.Value
	return true
}

// A freezingTable streams its snapshots.
type freezingTable struct{ table }

func newFreezingTable() *freezingTable { return &freezingTable{*newTable()} }

// Freeze copies only the references, because strings never change.
func (t *freezingTable) Freeze() func(io.Writer) error {
	frozen := maps.Clone(t.Rows)
	return func(w io.Writer) error {
		e := gob.NewEncoder(w)
		for key, value := range frozen {
			err := e.Encode(tableRow{key, value})
			if err != nil {
				return err
			}
		}
		return nil
	}
}

// Restore reads the rows.
func (t *freezingTable) Restore(from io.Reader) error {
	d := gob.NewDecoder(from)
	for {
		var r tableRow
		err := d.Decode(&r)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		t.Rows[r.Key] = r.Value
	}
}
