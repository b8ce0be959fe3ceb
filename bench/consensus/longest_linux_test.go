// SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/binary"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

func TestTraceBufferWrapsAround(t *testing.T) {
	const tail = 3*traceBytes - 8
	b := traceBuffer{page: &unix.PerfEventMmapPage{Data_tail: tail, Data_head: tail}, data: make([]byte, traceBytes)}
	add := func(kind uint32, at uint64) {
		record, _ := binary.Append(nil, binary.NativeEndian, struct {
			kind            uint32
			flags, size     uint16
			process, thread uint32
			at              uint64
		}{kind, 0, sampleBytes, 7, 8, at})
		for _, c := range record {
			b.data[b.page.Data_head%traceBytes] = c
			b.page.Data_head++
		}
	}
	add(unix.PERF_RECORD_SAMPLE, 101)
	add(unix.PERF_RECORD_LOST, 0)
	add(unix.PERF_RECORD_SAMPLE, 105)
	want := []syncEvent{{7, 8, 1, false}, {7, 8, 5, false}}
	if got, isComplete := b.take(100); !slices.Equal(got, want) || !isComplete {
		t.Errorf("got %v, complete: %v; want %v", got, isComplete, want)
	}
	for range traceBytes / sampleBytes {
		add(unix.PERF_RECORD_SAMPLE, 200)
	}
	if got, isComplete := b.take(100); len(got) != traceBytes/sampleBytes || isComplete {
		t.Errorf("a full buffer has %d events, complete: %v", len(got), isComplete)
	}
}
