// SPDX-License-Identifier: Apache-2.0

package repolint

import (
	"path"
	"regexp"
	"strings"
	"testing"
)

// wireDocs is the directory of the pages that comments cite by section, as in "client-protocol 4.5 rule 2, 4.6".
const wireDocs = "docs/wire"

var (
	sectionCited   = regexp.MustCompile(`\b(client-protocol|evensong-protocol)(?:\.md)? (\d[\d.]*(?: rules? \d+(?: and \d+)?)?(?:(?:,| and| to) \d[\d.]*(?: rules? \d+(?: and \d+)?)?)*)`)
	ruleCited      = regexp.MustCompile(` rules? \d+(?: and \d+)?`)
	sectionNumber  = regexp.MustCompile(`\d+(?:\.\d+)?`)
	sectionHeading = regexp.MustCompile(`^(\d+(?:\.\d+)?)\.? `)
)

// checkSections requires each section of a page in docs/wire that a Go, Python or Markdown file cites to be a heading
// there.
func checkSections(t *tree) []problem {
	sections := map[string]map[string]bool{}
	for _, f := range t.markdown() {
		if path.Dir(f.path) != wireDocs {
			continue
		}
		numbers := map[string]bool{}
		for _, h := range parsePage(f.data).headings {
			if m := sectionHeading.FindStringSubmatch(h.text); m != nil {
				numbers[m[1]] = true
			}
		}
		sections[strings.TrimSuffix(path.Base(f.path), ".md")] = numbers
	}
	var out []problem
	for _, f := range t.files {
		if ext := path.Ext(f.path); ext != ".go" && ext != ".py" && ext != ".md" {
			continue
		}
		for i, line := range strings.Split(string(f.data), "\n") {
			if !strings.Contains(line, "-protocol") { // much faster than the pattern
				continue
			}
			for _, m := range sectionCited.FindAllStringSubmatch(line, -1) {
				for _, n := range sectionNumber.FindAllString(ruleCited.ReplaceAllString(m[2], ""), -1) {
					if !sections[m[1]][n] {
						out = append(out, problem{f.path, i + 1, "cites " + m[1] + " " + n + ", which is no section there"})
					}
				}
			}
		}
	}
	return out
}

func TestSections(t *testing.T) { report(t, checkSections(repository(t))) }

func TestSectionsObject(t *testing.T) {
	const name = "client-" + "protocol" // so that the check does not read this file's examples
	page := "# P\n\n## 2. Two\n\n### 2.1 One\n\n## 3. Three\n"
	cite := func(text string) *tree {
		return made(wireDocs+"/"+name+".md", page, "client/a.go", "package client\n\n// "+name+text+"\n")
	}
	object(t, checkSections, []row{
		{"fine", cite(" 2.1 rule 9, 3; features D5, vector 12)."), nil},
		{"end of a sentence", cite(" 2."), nil},
		{"missing", cite(" 2.2, 3)"), []string{"client/a.go:3: cites " + name + " 2.2"}},
		{"second of a list", cite(" 2.1 rules 3 and 5, 3.5"), []string{"3.5"}},
		{"end of a range", cite(" 2.1 to 2.3"), []string{"2.3"}},
		{"no number", cite(".md has it"), nil},
	})
}
