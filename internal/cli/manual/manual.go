// SPDX-License-Identifier: Apache-2.0

// Package manual prints the manual's pages, which are in Markdown, as text for a terminal.
package manual

import (
	"cmp"
	"embed"
	"io/fs"
	"slices"
	"strings"

	"evensong/clients"
	"evensong/docs"
)

// A Topic is a page of the manual.
type Topic struct {
	Name  string // the file's name without .md
	Title string // the page's first heading
	text  string
}

// Topics are the pages of the manual, in alphabetical order.
func Topics() []Topic {
	names, err := fs.Glob(docs.Pages, "*.md")
	if err != nil {
		panic(err) // the pattern is constant
	}
	topics := []Topic{
		newTopic("client-c", clients.Pages, "c/README.md"),
		newTopic("client-python", clients.Pages, "python/README.md"),
	}
	for _, name := range names {
		topics = append(topics, newTopic(topicOf(name), docs.Pages, name))
	}
	slices.SortFunc(topics, func(a, b Topic) int { return cmp.Compare(a.Name, b.Name) })
	return topics
}

func newTopic(name string, pages embed.FS, file string) Topic {
	data, err := pages.ReadFile(file)
	if err != nil {
		panic(err) // the file is part of the program
	}
	t := Topic{Name: name, text: string(data)}
	for line := range strings.Lines(t.text) {
		if title, ok := strings.CutPrefix(line, "# "); ok {
			t.Title = strings.TrimSpace(title)
			break
		}
	}
	return t
}

// Render returns the page as text of at most width columns. With styled, escape sequences mark headings and emphasis.
func (t Topic) Render(width int, styled bool) string { return Render(t.text, width, styled) }
