// SPDX-License-Identifier: Apache-2.0

package manual

import (
	"path"
	"regexp"
	"strings"

	"evensong/docs"
)

// Index is the topic that lists all others by purpose.
const Index = "index"

const indexFile = "README.md"

// A Section is a heading of the index, with the names of its topics.
type Section struct {
	Title  string
	Topics []string
}

// Sections returns the sections of the index, in its order.
func Sections() (sections []Section) {
	for _, text := range strings.Split(indexText(), "\n## ")[1:] {
		title, entries, _ := strings.Cut(text, "\n")
		sections = append(sections, Section{title, linkedTopics(entries)})
	}
	return sections
}

// Lookup returns the topics whose description in the index has a term, such as "quorum", at the start of a word.
func Lookup(term string) (topics []string) {
	const shortestTerm = 3
	if len(term) < shortestTerm {
		return nil
	}
	for entry := range strings.SplitSeq(indexText(), "\n* ") {
		entry, _, _ = strings.Cut(entry, "\n\n")
		links, description, _ := strings.Cut(strings.Join(strings.Fields(entry), " "), ":")
		if strings.Contains(strings.ToLower(description), " "+strings.ToLower(term)) {
			topics = append(topics, linkedTopics(links)...)
		}
	}
	return topics
}

func indexText() string { return newTopic(Index, docs.Pages, indexFile).Text }

var link = regexp.MustCompile(`\]\(([^)]+)\)`)

// linkedTopics returns the topics that a text links to.
func linkedTopics(text string) (topics []string) {
	for _, mark := range link.FindAllStringSubmatch(text, -1) {
		if name := TopicOf(mark[1]); name != "" {
			topics = append(topics, name)
		}
	}
	return topics
}

// topicFiles maps links between folders of the source to the topics that show their files.
var topicFiles = strings.NewReplacer("../../docs/", "", "../clients/c/README.md", "client-c.md",
	"../clients/python/README.md", "client-python.md")

// TopicOf returns the topic that shows the target of a link, or "" if the file is only in the source.
func TopicOf(target string) string {
	file, _, _ := strings.Cut(target, "#")
	file = topicFiles.Replace(path.Clean(file))
	if file == indexFile {
		return Index
	}
	name, isPage := strings.CutSuffix(file, ".md")
	if !isPage || strings.Contains(name, "/") {
		return ""
	}
	return name
}
