// SPDX-License-Identifier: Apache-2.0

package main

import (
	"io/fs"
	"os"
	"regexp"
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
}

func TestMeasurementsReachThePicture(t *testing.T) {
	page, err := fs.ReadFile(repository, dataPage)
	if err != nil {
		t.Fatal(err)
	}
	row := regexp.MustCompile(`(Raft, default timeouts).*`)
	changed := row.ReplaceAllString(string(findTable(string(page), pauses)), "$1 | 1 | 9,876 | 3 | 4 |")
	files, err := generate(repository, []table{table(changed), "| nodes | y |\n"})
	if err != nil || !strings.Contains(files[dataPage], changed) || !strings.Contains(files[picturePath], ">9,876 ms<") {
		t.Errorf("the manual or the picture lacks the new figure: %v", err)
	}
	for measured, want := range map[table]string{"| x | y |\n": "has no table", "| " + pauses + " | y |\n": "fewer rows"} {
		_, err := generate(repository, []table{measured})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", measured, err, want)
		}
	}
}

const examplePage = "| other | x | y |\n| a | 1 | 1 |\n\n" +
	"| t | x | y | z |\n| a, hot | 500 | 1 | 1 |\n| a | 1,000 | 250 / 9 | – |\n| b (15 ms) | 2 | 1 | 1 |\n"

func TestFigure(t *testing.T) {
	for c, want := range map[cell]float64{ // 0: an error
		{"a", "x"}:       1000,
		{"a", "y"}:       250,
		{"a, hot", "x"}:  500,
		{"b", "x"}:       2,
		{"a", "z"}:       0,
		{"a", "missing"}: 0,
		{"missing", "x"}: 0,
	} {
		got, err := findTable(examplePage, "t").figure(c)
		if got.value != want || (err != nil) != (want == 0) {
			t.Errorf("%+v: %v, %v; want %v", c, got, err, want)
		}
	}
	_, err := draw(examplePage)
	if err == nil {
		t.Error("a page without the tables gives a picture")
	}
}
