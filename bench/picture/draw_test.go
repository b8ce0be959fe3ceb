// SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/xml"
	"image"
	"slices"
	"testing"
	"unicode/utf8"
)

// characterWidths has a generous width of a character in pixels, by the class of its text. It exceeds the average of
// DejaVu Sans, which is among the widest fonts that a browser chooses.
var characterWidths = map[string]int{"": 8, "title": 11}

// An element is a text or a rectangle of the picture.
type element struct {
	Class  string `xml:"class,attr"`
	X      int    `xml:"x,attr"`
	Y      int    `xml:"y,attr"`
	Width  int    `xml:"width,attr"`
	Height int    `xml:"height,attr"`
	Text   string `xml:",chardata"`
}

func (e element) bounds() image.Rectangle {
	const ascent, descent = 14, 4
	if e.Text == "" {
		return image.Rect(e.X, e.Y, e.X+e.Width, e.Y+e.Height)
	}
	return image.Rect(e.X, e.Y-ascent, e.X+characterWidths[e.Class]*utf8.RuneCountInString(e.Text), e.Y+descent)
}

func TestLabelsFitWithAWideFont(t *testing.T) {
	files, err := generate(repository, nil)
	if err != nil {
		t.Fatal(err)
	}
	var picture struct {
		Texts      []element `xml:"text"`
		Rectangles []element `xml:"rect"`
	}
	err = xml.Unmarshal([]byte(files[picturePath]), &picture)
	if err != nil {
		t.Fatal(err)
	}
	page, bars := picture.Rectangles[0].bounds(), picture.Rectangles[1:]
	for i, text := range picture.Texts {
		area := page
		if i >= len(setting) && text.X < margin+panelWidth {
			area.Max.X = margin + panelWidth
		}
		if !text.bounds().In(area) {
			t.Errorf("%q leaves its panel or the page", text.Text)
		}
		for _, other := range slices.Concat(picture.Texts[:i], bars) {
			if text.bounds().Overlaps(other.bounds()) {
				t.Errorf("%q overlaps %+v", text.Text, other)
			}
		}
	}
}

func TestFormats(t *testing.T) {
	for want, got := range map[string]string{
		"6.3 µs":    formatMilliseconds(figure{0.0063, "0.0063"}),
		"1,900 ms":  formatMilliseconds(figure{1900, "1,900"}),
		"370":       formatThousands(figure{0.37, "0.37"}),
		"710,000":   formatThousands(figure{710, "710"}),
		"2,200,000": formatThousands(figure{2200, "2,200"}),
	} {
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
