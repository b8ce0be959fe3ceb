// SPDX-License-Identifier: Apache-2.0

// Package scrape answers the scrapes of Prometheus, at the admin port and at etcd's port. Prometheus' package expfmt
// encodes them. Its client library is not used, because an import of it publishes /debug/vars in the process.
package scrape

import (
	"maps"
	"slices"
	"strings"

	dto "github.com/prometheus/client_model/go"
)

// Labels are the labels of one series, by name.
type Labels map[string]string

// A Set has the metric families of one scrape, by name.
type Set map[string]*dto.MetricFamily

// Gauge adds a series of a gauge.
func (s Set) Gauge(name, help string, labels Labels, value float64) {
	s.add(name, help, dto.MetricType_GAUGE, labels).Gauge = &dto.Gauge{Value: &value}
}

// Counter adds a series of a counter.
func (s Set) Counter(name, help string, labels Labels, value float64) {
	s.add(name, help, dto.MetricType_COUNTER, labels).Counter = &dto.Counter{Value: &value}
}

// Histogram adds a series of a histogram. upTo has the cumulative count for each upper bound.
func (s Set) Histogram(name, help string, labels Labels, count uint64, sum float64, upTo map[float64]uint64) {
	h := &dto.Histogram{SampleCount: &count, SampleSum: &sum}
	for _, bound := range slices.Sorted(maps.Keys(upTo)) {
		h.Bucket = append(h.Bucket, &dto.Bucket{UpperBound: &bound, CumulativeCount: new(upTo[bound])})
	}
	s.add(name, help, dto.MetricType_HISTOGRAM, labels).Histogram = h
}

// add returns a new series without a value. A family stays sorted by the values of its labels.
func (s Set) add(name, help string, kind dto.MetricType, labels Labels) *dto.Metric {
	family := s[name]
	if family == nil {
		family = &dto.MetricFamily{Name: &name, Help: &help, Type: &kind}
		s[name] = family
	}
	m := &dto.Metric{}
	for _, label := range slices.Sorted(maps.Keys(labels)) {
		m.Label = append(m.Label, &dto.LabelPair{Name: &label, Value: new(labels[label])})
	}
	place, _ := slices.BinarySearchFunc(family.Metric, m, compareSeries)
	family.Metric = slices.Insert(family.Metric, place, m)
	return m
}

func compareSeries(a, b *dto.Metric) int {
	return slices.CompareFunc(a.Label, b.Label, func(x, y *dto.LabelPair) int {
		return strings.Compare(x.GetValue(), y.GetValue())
	})
}
