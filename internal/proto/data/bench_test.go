// SPDX-License-Identifier: Apache-2.0

package data

import (
	"fmt"
	"testing"
)

func BenchmarkApply(b *testing.B) {
	s := New(1000)
	c := enter(s, 1)
	names := make([]string, 1000)
	for i := range names {
		names[i] = fmt.Sprint(i)
	}
	value, buf := make([]byte, 60), []byte(nil)
	b.ReportAllocs()
	for b.Loop() {
		o := c.next("m")
		if o.Number > 1000 {
			o.Confirmed = o.Number - 1000
		}
		buf = o.AppendPut(buf[:0], names[o.Number%1000], value)
		s.Apply(buf)
	}
}

func BenchmarkTransact(b *testing.B) {
	for _, n := range []int{1, 10, 1000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			s := New(1000)
			c := enter(s, 1)
			writes := make([]Write, n)
			for i := range writes {
				writes[i] = Write{Do: WritePut, Kind: Map, Object: "m", Key: fmt.Sprint(i), Value: make([]byte, 60)}
			}
			var buf []byte
			b.ReportAllocs()
			for b.Loop() {
				o := c.next("")
				o.Confirmed = o.Number - 1
				buf = o.AppendTransact(buf[:0], nil, writes)
				if a := s.Apply(buf); a.Answer.Outcome != Done {
					b.Fatal(a.Answer.Outcome)
				}
			}
		})
	}
}

// BenchmarkEphemerals ends the 100,000 ephemeral entries of 10,000 clients at once.
func BenchmarkEphemerals(b *testing.B) {
	for b.Loop() {
		b.StopTimer()
		s := New(1000)
		for id := range uint64(10000) {
			c := enter(s, id+1)
			s.Apply(AppendAttach(nil, c.Client, 7))
			writes := make([]Write, 10)
			for i := range writes {
				writes[i] = putEphemeral("m", fmt.Sprint(i, "-", id))
			}
			c.transact(nil, writes...)
		}
		b.StartTimer()
		if a := s.Apply(AppendLost(nil, 7, s.At())); len(a.Changes) != 100000 {
			b.Fatal(len(a.Changes))
		}
	}
}

// BenchmarkSum is the pause for one sum, with a million entries.
func BenchmarkSum(b *testing.B) {
	s := New(1000)
	c := enter(s, 1)
	value := make([]byte, 60)
	for i := range 1000000 {
		c.Confirmed = c.Number
		s.Apply(c.next(fmt.Sprint("m", i%10)).AppendPut(nil, fmt.Sprint(i), value))
	}
	for b.Loop() {
		s.sumEntries()
	}
}

// BenchmarkObjects is the pause for a snapshot of 500,000 counters, or as many small maps.
func BenchmarkObjects(b *testing.B) {
	for _, kind := range []Kind{Counter, Map} {
		b.Run(kind.String(), func(b *testing.B) {
			s := New(1000)
			c := enter(s, 1)
			for i := range 500000 {
				c.Confirmed = c.Number
				if o := c.next(fmt.Sprint("object-", i)); kind == Counter {
					s.Apply(o.AppendAdd(nil, 1))
				} else {
					s.Apply(o.AppendPut(nil, "k", []byte("value")))
				}
			}
			for b.Loop() {
				s.Snapshot()
			}
		})
	}
}

// BenchmarkStoreWrite is the work of a daemon for Kubernetes' write, in a store whose history is full.
func BenchmarkStoreWrite(b *testing.B) {
	c := withStore(64 << 20)
	c.s.Apply(AppendRules(nil, 3))
	var arguments [][]byte
	for i := range 1000 {
		put := putOp(fmt.Sprint("/registry/pods/", i), 100)
		u := StoreUpdate{Do: StoreTxn, Txn: Txn{
			If:   []Compare{{Keys: put.Keys, Field: FieldMod, Equal: true, Greater: true}},
			Then: []Op{put},
			Else: []Op{{Kind: OpRange, Keys: put.Keys}},
		}}
		arguments = append(arguments, u.Append(nil))
	}
	var buf []byte
	write := func() {
		c.Confirmed = c.Number
		buf = c.next(StoreMap).AppendStore(buf[:0], arguments[c.Number*7%1000])
		Work(buf)
		if !c.s.Apply(buf).Result.Succeeded {
			b.Fatal("the condition fails")
		}
	}
	for c.s.Store().Compacted() < 0 {
		write()
	}
	b.ReportAllocs()
	for b.Loop() {
		write()
	}
}
