// SPDX-License-Identifier: Apache-2.0

package run

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// sample is a result of two tables.
type sample struct{ Origin }

var sampleTables = []Table{{{"figure", "value"}, {"größer", "1"}}, {{"n"}, {"1 000"}, {"20"}}}

func (s *sample) Markdown() string { return s.InMarkdown(sampleTables...) + "\nend\n" }
func (s *sample) Text() string     { return s.InText(sampleTables...) + "\nend\n" }

func TestWrite(t *testing.T) {
	s := sample{Origin{Machine: "m", Commit: "c", Options: "go run -a", Time: time.Unix(0, 0).UTC()}}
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

end
`,
		"text": `m; commit c

figure  value$
größer  1    $

n    $
1 000$
20   $

end
`,
	} {
		var b strings.Builder
		if err := Write(&b, format, &s); err != nil {
			t.Fatal(err)
		}
		if want = strings.ReplaceAll(want, "$", "  "); b.String() != want { // a cell ends with two spaces
			t.Errorf("%s: got\n%s\nwant\n%s", format, b.String(), want)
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
