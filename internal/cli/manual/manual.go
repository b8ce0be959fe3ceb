// SPDX-License-Identifier: Apache-2.0

// Package manual lists the manual's pages, which are in Markdown, for "evensong help".
package manual

import (
	"cmp"
	"embed"
	"io/fs"
	"regexp"
	"slices"
	"strings"

	"evensong/clients"
	"evensong/docs"
)

// A Topic is a page of the manual.
type Topic struct {
	Name  string // the file's name without .md
	Title string // the page's first heading
	Text  string // without comments, which are for the page's test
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
		topics = append(topics, newTopic(TopicOf(name), docs.Pages, name))
	}
	slices.SortFunc(topics, func(a, b Topic) int { return cmp.Compare(a.Name, b.Name) })
	return topics
}

var comment = regexp.MustCompile(`(?s) *<!--.*?-->\n*`)

func newTopic(name string, pages embed.FS, file string) Topic {
	data, err := pages.ReadFile(file)
	if err != nil {
		panic(err) // the file is part of the program
	}
	t := Topic{Name: name, Text: comment.ReplaceAllString(string(data), "")}
	for line := range strings.Lines(t.Text) {
		if title, ok := strings.CutPrefix(line, "# "); ok {
			t.Title = strings.TrimSpace(title)
			break
		}
	}
	return t
}
