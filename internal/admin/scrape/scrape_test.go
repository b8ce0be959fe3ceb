// SPDX-License-Identifier: Apache-2.0

package scrape

import (
	"context"
	"math"
	"net/http"
	"net/http/httptest"
	"reflect"
	"runtime"
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"
)

// The releases use Prometheus' client library, so it is the oracle of these tests.

// On each system, each of the library's series exists, and its value lies between two readings of ours.
func TestSeriesOfLibrary(t *testing.T) {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	defer debug.SetGCPercent(debug.SetGCPercent(1000))
	read := func() Set {
		s := Set{}
		s.AddRuntime()
		s.AddProcess()
		return s
	}
	value := func(f *dto.MetricFamily) float64 {
		m := f.Metric[0]
		return m.GetGauge().GetValue() + m.GetCounter().GetValue() + m.GetSummary().GetSampleSum()
	}
	agrees := map[string]bool{}
	for range 20 { // a gauge can rise and fall between two readings
		runtime.GC()
		before := read()
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		after := read()
		for _, f := range families {
			name := f.GetName()
			if before[name] == nil || before[name].GetType() != f.GetType() {
				t.Fatalf("got %v, want %v", before[name], f)
			}
			first, last := value(before[name]), value(after[name])
			slack := math.Abs(last-first) + last/1000
			if name == "go_goroutines" || name == openFiles.name {
				slack += 10 // for the library's own work
			}
			agrees[name] = agrees[name] || math.Abs(value(f)-first) <= slack
		}
	}
	for name, ok := range agrees {
		if !ok {
			t.Errorf("%s differs from the library's value", name)
		}
	}
}

func TestAnswersOfLibrary(t *testing.T) {
	ours := &Handler{Compress: true, Collect: func(_ context.Context, s Set) error {
		s.Gauge("b", "B.", Labels{"y": "2", "x": `"`}, 2)
		s.Gauge("b", "B.", Labels{"y": "1", "x": `"`}, 1)
		s.Histogram("a", "A.", nil, 3, 2.5, map[float64]uint64{1: 2, 0.5: 1})
		return nil
	}}
	registry := prometheus.NewRegistry()
	registry.MustRegister(prometheus.CollectorFunc(func(ch chan<- prometheus.Metric) {
		a := prometheus.NewDesc("a", "A.", nil, nil)
		b := prometheus.NewDesc("b", "B.", []string{"y", "x"}, nil)
		ch <- prometheus.MustNewConstMetric(b, prometheus.GaugeValue, 2, "2", `"`)
		ch <- prometheus.MustNewConstMetric(b, prometheus.GaugeValue, 1, "1", `"`)
		ch <- prometheus.MustNewConstHistogram(a, 3, 2.5, map[float64]uint64{1: 2, 0.5: 1})
	}))
	for _, row := range []struct{ query, accept, encoding string }{
		{}, {query: "name[]=b&name[]=c"},
		{accept: "application/openmetrics-text;version=1.0.0"},
		{accept: "application/vnd.google.protobuf;proto=io.prometheus.client.MetricFamily;encoding=delimited"},
		{accept: "text/plain;version=0.0.4;escaping=allow-utf-8"},
		{encoding: "gzip"}, {encoding: "zstd"}, {encoding: "gzip;q=0"}, {encoding: "*"},
		{encoding: "br, gzip; q=0.5"}, {encoding: "identity, gzip"},
	} {
		r := httptest.NewRequest("GET", "/?"+row.query, nil)
		r.Header.Set("Accept", row.accept)
		r.Header.Set("Accept-Encoding", row.encoding)
		got, want := httptest.NewRecorder(), httptest.NewRecorder()
		ours.ServeHTTP(got, r)
		promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP(want, r)
		if got.Body.String() != want.Body.String() || !reflect.DeepEqual(got.Header(), want.Header()) {
			t.Errorf("%+v: got %v %q, want %v %q", row, got.Header(), got.Body, want.Header(), want.Body)
		}
	}
}

func TestConcurrentScrapes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &Handler{Collect: func(context.Context, Set) error {
			time.Sleep(time.Second)
			return nil
		}}
		want := func(status int) {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
			if w.Code != status {
				t.Errorf("got status %d, want %d", w.Code, status)
			}
		}
		for range mostScrapes {
			go want(http.StatusOK)
		}
		synctest.Wait()
		want(http.StatusServiceUnavailable)
		time.Sleep(time.Minute)
		want(http.StatusOK)
	})
}

func FuzzPrefersGzip(f *testing.F) {
	f.Add("br, gzip;q=0.5, *;q=-1")
	f.Fuzz(func(t *testing.T, header string) {
		if prefersGzip(header + ",gzip;q=0") {
			t.Error("a client that refuses gzip gets it")
		}
	})
}
