// SPDX-License-Identifier: Apache-2.0

package main

import (
	"io/fs"
	"os"
	"strings"
	"testing"
)

var repository = os.DirFS("../..")

func TestPictureShowsTheManualsFigures(t *testing.T) {
	files, err := generate(repository, nil)
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range files {
		got, err := fs.ReadFile(repository, name)
		if err != nil || string(got) != want {
			t.Errorf("%s is out of date (%v): run go run -C bench ./picture", name, err)
		}
	}
	bars := strings.Count(files[picturePath], `height="14"`)
	if bars == 0 || bars > 10 {
		t.Errorf("%d bars, want at most ten", bars)
	}
}

func TestMeasurementsReachTheReadme(t *testing.T) {
	page, err := fs.ReadFile(repository, dataPage)
	if err != nil {
		t.Fatal(err)
	}
	const row = "| another system | 1 | 2 | 3 | 4 |\n"
	files, err := generate(repository, []table{findTable(string(page), pauses) + row})
	if err != nil || !strings.Contains(files[readmePage], row) {
		t.Errorf("the README lacks the new row: %v", err)
	}
	for measured, want := range map[table]string{"| x | y |\n": "has no table", "| " + pauses + " | y |\n": "fewer rows"} {
		_, err := generate(repository, []table{measured})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", measured, err, want)
		}
	}
}

const examplePage = "| other | x | y |\n| a | 1 | 1 |\n\n" +
	"| t | x | y | z |\n| --- | --- | --- | --- |\n| a | 1,000 | 250 / 9 | – |\n| a, hot | 500 | 1 | 1 |\n"

func TestRatio(t *testing.T) {
	for b, want := range map[bar]float64{ // 0: an error
		inRow("", "t", "a", "x", "y"):         4,
		inRow("", "t", "a", "y", "x"):         0.25,
		inColumn("", "t", "x", "a, hot", "a"): 0.5,
		inRow("", "t", "a", "x", "z"):         0,
		inRow("", "t", "a", "x", "missing"):   0,
		inRow("", "t", "missing", "x", "y"):   0,
		inRow("", "missing", "a", "x", "y"):   0,
	} {
		got, err := b.ratio(examplePage)
		if got != want || (err != nil) != (want == 0) {
			t.Errorf("%+v: %v, %v; want %v", b, got, err, want)
		}
	}
}
