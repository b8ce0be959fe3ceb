// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"testing"
)

func TestPictureShowsTheManualsFigures(t *testing.T) {
	want, err := draw(os.DirFS("../.."))
	if err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile("../../" + picturePath)
	if err != nil || string(got) != want {
		t.Errorf("%s is out of date (%v): run go run -C bench ./picture", picturePath, err)
	}
}

func TestRatio(t *testing.T) {
	const page = "# P\n## Reads\n| a | 1 | 1 |\n## Updates\n| a, b | **1,000** | 250 | 6.5 × | – |\n" +
		"## Other\n| c | 1 |\n"
	for _, c := range []struct {
		row      string
		dividend int
		divisors []int
		want     float64 // 0: an error
	}{
		{"a", 1, by(2), 4}, {"a", 2, by(1), 0.25}, {"a", 2, by(3, 1, 2), 0.25}, {"a", 3, nil, 6.5},
		{"a", 1, by(4), 0}, {"a", 1, by(2, 4), 0}, {"a", 9, by(1), 0}, {"c", 1, nil, 0},
	} {
		got, err := comparison{"", updates, c.row, c.dividend, c.divisors}.ratio(page)
		if err != nil {
			got = 0
		}
		if got != c.want {
			t.Errorf("%+v: %v, %v", c, got, err)
		}
	}
}
