// SPDX-License-Identifier: Apache-2.0

package run

import (
	"slices"
	"testing"
	"time"
)

func TestReport(t *testing.T) {
	o := origin{machine: "m", commit: "c", command: "go run -a", time: time.Unix(0, 0).UTC()}
	tables := []Table{{{"figure", "value"}, {"größer", "1"}}, {{"n"}, {"1 000"}, {"20"}}}
	for format, want := range map[string]string{
		"markdown": `Machine: m. Commit c, 1970-01-01. Command:

    go run -a

| figure | value |
| --- | --- |
| größer | 1 |

| n |
| --- |
| 1 000 |
| 20 |
`,
		"text": `m; commit c

figure  value
größer  1

n
1 000
20
`,
	} {
		if got := o.report(format, tables); got != want {
			t.Errorf("%s: got\n%s\nwant\n%s", format, got, want)
		}
	}
}

func TestMedian(t *testing.T) {
	for _, c := range []struct {
		values []float64
		want   float64
	}{
		{[]float64{3}, 3},
		{[]float64{9, 1, 2}, 2},
		{[]float64{9, 1, 4, 2}, 3},
	} {
		first := c.values[0]
		if got := Median(c.values); got != c.want || c.values[0] != first {
			t.Errorf("%v: got %v, want %v", c.values, got, c.want)
		}
	}
}

func TestNumbers(t *testing.T) {
	for v, want := range map[float64]string{0: "0.00", 9.876: "9.88", 98.76: "98.8", 987.6: "988", 1234.5: "1 234", 123456: "123 456", 1234567: "1 234 567"} {
		if got := Number(v); got != want {
			t.Errorf("%v: got %q, want %q", v, got, want)
		}
	}
}

func TestRatios(t *testing.T) {
	if got := Ratios([]float64{6, 1, 5}, []float64{3, 0}); !slices.Equal(got, []float64{2, 0}) {
		t.Errorf("got %v", got)
	}
}
