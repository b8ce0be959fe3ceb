// SPDX-License-Identifier: Apache-2.0

package scrape

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"strings"
	"time"

	dto "github.com/prometheus/client_model/go"
)

// runtimeSums are the series that add up values of runtime/metrics. Unlike runtime.ReadMemStats, that package does not
// stop the event loop. A term without a leading slash is a memory class.
var runtimeSums = []struct{ name, help, terms string }{
	{"go_gc_gogc_percent", "GOGC in force.", "/gc/gogc:percent"},
	{"go_gc_gomemlimit_bytes", "GOMEMLIMIT in force.", "/gc/gomemlimit:bytes"},
	{"go_sched_gomaxprocs_threads", "GOMAXPROCS in force.", "/sched/gomaxprocs:threads"},
	{"go_memstats_alloc_bytes_total", "Heap bytes allocated since the start.", "/gc/heap/allocs:bytes"},
	{"go_memstats_mallocs_total", "Heap objects allocated.", "/gc/heap/allocs:objects /gc/heap/tiny/allocs:objects"},
	{"go_memstats_frees_total", "Heap objects freed.", "/gc/heap/frees:objects /gc/heap/tiny/allocs:objects"},
	{"go_memstats_heap_objects", "Objects in the heap.", "/gc/heap/objects:objects"},
	{"go_memstats_next_gc_bytes", "Heap goal of the next garbage collection.", "/gc/heap/goal:bytes"},
	{"go_memstats_alloc_bytes", "Bytes of allocated heap objects.", "heap/objects"},
	{"go_memstats_heap_alloc_bytes", "Bytes of allocated heap objects.", "heap/objects"},
	{"go_memstats_heap_inuse_bytes", "Bytes of heap spans in use.", "heap/objects heap/unused"},
	{"go_memstats_heap_idle_bytes", "Bytes of idle heap spans.", "heap/free heap/released"},
	{"go_memstats_heap_released_bytes", "Heap bytes returned to the system.", "heap/released"},
	{"go_memstats_heap_sys_bytes", "Heap bytes taken from the system.",
		"heap/objects heap/unused heap/free heap/released"},
	{"go_memstats_stack_inuse_bytes", "Bytes of stacks in the heap.", "heap/stacks"},
	{"go_memstats_stack_sys_bytes", "Bytes of all stacks.", "heap/stacks os-stacks"},
	{"go_memstats_mcache_inuse_bytes", "Bytes of allocator caches in use.", "metadata/mcache/inuse"},
	{"go_memstats_mcache_sys_bytes", "Bytes reserved for allocator caches.",
		"metadata/mcache/inuse metadata/mcache/free"},
	{"go_memstats_mspan_inuse_bytes", "Bytes of span records in use.", "metadata/mspan/inuse"},
	{"go_memstats_mspan_sys_bytes", "Bytes reserved for span records.",
		"metadata/mspan/inuse metadata/mspan/free"},
	{"go_memstats_buck_hash_sys_bytes", "Bytes of the profiler's hash table.", "profiling/buckets"},
	{"go_memstats_gc_sys_bytes", "Bytes of the garbage collector's metadata.", "metadata/other"},
	{"go_memstats_other_sys_bytes", "Other bytes of the runtime.", "other"},
	{"go_memstats_sys_bytes", "All bytes taken from the system.", "total"},
}

// AddRuntime adds the series go_*, with the names and meanings that they have in other Go programs.
func (s Set) AddRuntime() {
	sums := readSums()
	for _, row := range runtimeSums {
		s.addPlain(row.name, row.help, sums[row.name])
	}
	threads, _ := runtime.ThreadCreateProfile(nil)
	s.addPlain("go_threads", "Threads that the runtime has created.", float64(threads))
	s.addPlain("go_goroutines", "Goroutines of the process.", float64(runtime.NumGoroutine()))
	s.Gauge("go_info", "1. The label is the version of Go.", Labels{"version": runtime.Version()}, 1)
	s.addCollections()
}

// readSums reads all terms at one moment, and returns their sums by the name of the series.
func readSums() map[string]float64 {
	var samples []metrics.Sample
	var series []string
	for _, row := range runtimeSums {
		for term := range strings.FieldsSeq(row.terms) {
			if term[0] != '/' {
				term = "/memory/classes/" + term + ":bytes"
			}
			samples = append(samples, metrics.Sample{Name: term})
			series = append(series, row.name)
		}
	}
	metrics.Read(samples)
	sums := map[string]float64{}
	for i, sample := range samples {
		if sample.Value.Kind() == metrics.KindUint64 { // a later Go may lack the term
			sums[series[i]] += float64(sample.Value.Uint64())
		}
	}
	return sums
}

// addCollections adds the times of garbage collections.
func (s Set) addCollections() {
	const quarters = 4
	gc := debug.GCStats{PauseQuantiles: make([]time.Duration, quarters+1)}
	debug.ReadGCStats(&gc)
	pauses := &dto.Summary{SampleCount: new(uint64(gc.NumGC)), SampleSum: new(gc.PauseTotal.Seconds())}
	for i, pause := range gc.PauseQuantiles {
		q := &dto.Quantile{Quantile: new(float64(i) / quarters), Value: new(pause.Seconds())}
		pauses.Quantile = append(pauses.Quantile, q)
	}
	s.add("go_gc_duration_seconds", "Pauses for garbage collection.", dto.MetricType_SUMMARY, nil).Summary = pauses
	s.addPlain("go_memstats_last_gc_time_seconds", "End of the last garbage collection, in Unix time.",
		float64(gc.LastGC.UnixNano())/1e9)
}

// addPlain adds a series without labels. The name says whether it is a counter.
func (s Set) addPlain(name, help string, value float64) {
	if strings.HasSuffix(name, "_total") {
		s.Counter(name, help, nil, value)
	} else {
		s.Gauge(name, help, nil, value)
	}
}
