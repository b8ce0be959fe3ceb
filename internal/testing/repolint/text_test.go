// SPDX-License-Identifier: Apache-2.0

package repolint

import (
	"bytes"
	"fmt"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
	"unicode"
)

// textLines returns the lines of a page. The lines of fenced and indented code blocks are empty.
func textLines(page []byte) []string {
	lines := parsePage(page).prose
	blank := true // the line before is empty, or code
	for i, line := range lines {
		if blank && strings.HasPrefix(line, "    ") {
			lines[i] = ""
		}
		blank = strings.TrimSpace(lines[i]) == ""
	}
	return lines
}

// The limits of the manual, in words as countText counts them. A short manual gets read, and stays true.
const (
	readmeWords = 800
	pageWords   = 3000  // each of docs/*.md
	manualWords = 45000 // all pages for users together, at a release

	releaseWords = 600 // each section of the changelog
)

// contributingWords limits the first page for contributors. Its markup counts too, as it does for wc -w.
const contributingWords = 1200

// userPage matches the pages for users.
var userPage = regexp.MustCompile(`^(docs/[^/]+|(bench/|clients/[^/]+/)?README)\.md$`)

// markup matches comments, and the fences of code with their language.
var markup = regexp.MustCompile("(?s)<!--.*?-->|```\\w*")

// countWords counts the words of a page. A word has a letter or a digit, so table bars and bullets are none.
func countWords(page []byte) (n int) {
	isText := func(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }
	for word := range bytes.FieldsSeq(markup.ReplaceAll(page, nil)) {
		if bytes.ContainsFunc(word, isText) {
			n++
		}
	}
	return n
}

// countText counts the words of a page without its blocks of code and sample output.
func countText(page []byte) int { return countWords([]byte(strings.Join(textLines(page), "\n"))) }

// longPages lists the pages with too many words.
func longPages(t *tree) []problem {
	var out []problem
	limit := func(name string, n, most int) {
		if n > most {
			out = append(out, problem{name, 0, fmt.Sprintf("%d words, want at most %d: cut duplicates and stale text", n, most)})
		}
	}
	for _, f := range t.markdown() {
		n := countText(f.data)
		switch {
		case f.path == "README.md":
			limit(f.path, n, readmeWords)
		case f.path == "CONTRIBUTING.md":
			limit(f.path, len(bytes.Fields(f.data)), contributingWords)
		case path.Dir(f.path) == "docs":
			limit(f.path, n, pageWords)
		}
	}
	return out
}

// countManual returns the words of all pages for users.
func countManual(t *tree) int {
	sum := 0
	for _, f := range t.markdown() {
		if userPage.MatchString(f.path) {
			sum += countText(f.data)
		}
	}
	return sum
}

// longManual objects if all pages for users together have too many words.
func longManual(t *tree) []problem {
	n := countManual(t)
	if n <= manualWords {
		return nil
	}
	text := fmt.Sprintf("%d words, want at most %d: drop a repetition or a topic that few users need", n, manualWords)
	return []problem{{"the pages for users", 0, text}}
}

// Between releases, the page of a new feature may take the manual beyond its limit. So only the lane release runs this.
func TestManualLength(t *testing.T) {
	if os.Getenv("EVENSONG_MANUAL") == "" {
		t.Skip("EVENSONG_MANUAL is not set")
	}
	t.Logf("the pages for users have %d words", countManual(repository(t)))
	report(t, longManual(repository(t)))
}

// oldRelease matches an earlier release, a version of the rules outside a quoted message, and a tag in a command.
var oldRelease = regexp.MustCompile(`[ (]0\.(0\.1|[1-8]\.0)\b|\b[Rr]ules\s[1-9][^` + "`" + `\d]|@v0\.[1-9]`)

// neededRelease matches a requirement, such as "needs 0.2.0" or "since rules 3". That is a fact of the present.
var neededRelease = regexp.MustCompile(`(?i)\b(needs?|since)\s+(0\.\d+\.\d+|rules\s\d+)`)

// checkOldReleases requires the manual to describe the present. Only the page on upgrades names older releases, except
// in a requirement.
func checkOldReleases(t *tree) []problem {
	var out []problem
	for _, f := range t.markdown() {
		isManual := path.Dir(f.path) == "docs" || path.Base(f.path) == "README.md"
		found := oldRelease.Find(neededRelease.ReplaceAll(f.data, nil))
		if isManual && f.path != "docs/upgrade.md" && found != nil {
			out = append(out, problem{f.path, 0, fmt.Sprintf("%q belongs in docs/upgrade.md; link there", found)})
		}
	}
	return out
}

// checkChangelog requires each release to begin with its warnings and highlights, and to be short.
func checkChangelog(t *tree) []problem {
	const name = "CHANGELOG.md"
	opening := regexp.MustCompile(`\A.*\n\n### Before you upgrade\n[^#]*(?:\S#[^#]*)*### Highlights\n`)
	var out []problem
	for _, f := range t.markdown() {
		if f.path != name {
			continue
		}
		releases := strings.Split(string(f.data), "\n## ")[1:]
		for i, text := range releases {
			version, _, _ := strings.Cut(text, "\n")
			n := countWords([]byte(text))
			if n > releaseWords {
				tooLong := fmt.Sprintf("%s has %d words, want at most %d", version, n, releaseWords)
				out = append(out, problem{name, 0, tooLong})
			}
			isFirstRelease := i == len(releases)-1
			if !isFirstRelease && !opening.MatchString(text) {
				out = append(out, problem{name, 0, version + ` must begin with "Before you upgrade" and "Highlights"`})
			}
		}
	}
	return out
}

// checkPackageTable requires each package to be in the table of ARCHITECTURE.md, and only existing packages there.
func checkPackageTable(t *tree) []problem {
	const doc = "ARCHITECTURE.md"
	f := t.byPath[doc]
	if f == nil {
		return []problem{{doc, 0, "missing"}}
	}
	var out []problem
	listed := map[string]bool{}
	for i, line := range parsePage(f.data).prose {
		if !strings.HasPrefix(line, "| `") {
			continue
		}
		cell, _, _ := strings.Cut(line[2:], "|")
		for _, m := range codeSpan.FindAllString(cell, -1) {
			dir := strings.Trim(m, "`")
			if listed[dir] = true; !t.dirs[dir] {
				out = append(out, problem{doc, i + 1, "no such package: " + dir})
			}
		}
	}
	for _, p := range t.packages() {
		dir := p.dir
		for dir != "." && !listed[dir] {
			dir = path.Dir(dir)
		}
		if dir == "." {
			out = append(out, problem{doc, 0, "does not list " + p.dir})
		}
	}
	return out
}

func TestPackageTable(t *testing.T) { report(t, checkPackageTable(repository(t))) }
func TestChangelog(t *testing.T)    { report(t, checkChangelog(repository(t))) }
func TestOldReleases(t *testing.T)  { report(t, checkOldReleases(repository(t))) }
func TestPageLength(t *testing.T)   { report(t, longPages(repository(t))) }

func TestTextChecksObject(t *testing.T) {
	words := func(n int) string { return "# <!-- run -->\n```sh\n```\n| --- |\n" + strings.Repeat("|\tä\n", n) }
	const code = "```sh\necho code\n```\n\n    sample\n    output\n\n"
	manual := func(last int) *tree {
		files := []string{"README.md", words(800), "bench/README.md", words(1200), "clients/c/README.md", words(last)}
		files = append(files, "docs/wire/a.md", words(3001), "tools/README.md", words(1), "RELEASING.md", words(1))
		for i := range 14 {
			files = append(files, fmt.Sprintf("docs/%d.md", i), code+words(3000))
		}
		return made(files...)
	}
	object(t, longManual, []row{
		{"at the limit", manual(1000), nil},
		{"sum", manual(1001), []string{"45001 words, want at most 45000"}},
	})
	object(t, longPages, []row{
		{"at each limit, with a long manual", manual(1001), nil},
		{"readme", made("README.md", words(801)), []string{"801 words, want at most 800"}},
		{"contributing at its limit", made("CONTRIBUTING.md", strings.Repeat("| a ", 600)), nil},
		{"contributing", made("CONTRIBUTING.md", strings.Repeat("| a ", 600)+"|"), []string{"1201 words"}},
		{"page", made("docs/a.md", words(3001)), []string{"3001 words, want at most 3000"}},
	})
	object(t, checkOldReleases, []row{
		{"fine", made("docs/a.md", "10.0.0.1 and `need rules 3`", "docs/upgrade.md", "before 0.2.0"), nil},
		{"requirement", made("docs/a.md", "Since 0.2.0, it needs\n0.4.0, and they need rules 4."), nil},
		{"release", made("docs/a.md", "before 0.2.0"), []string{`" 0.2.0" belongs`}},
		{"rules", made("README.md", "With rules\n4, it"), []string{"README.md"}},
		{"tag", made("docs/a.md", "go get a@v0.4.0"), []string{"@v0.4"}},
	})
	changelog := func(release string) *tree { return made("CHANGELOG.md", "# C\n\n## 2\n\n"+release+"\n## 1\n") }
	const opening = "### Before you upgrade\n\n[a](b#c)\n\n### Highlights\n\n"
	object(t, checkChangelog, []row{
		{"at the limit", changelog(opening + words(594)), nil},
		{"long", changelog(opening + words(595)), []string{"2 has 601 words"}},
		{"no warnings", changelog("### Highlights\n"), []string{"2 must begin"}},
	})
	object(t, checkPackageTable, []row{
		{"fine", made("ARCHITECTURE.md", "| `a`, `b` | x |\n", "a/c/a.go", "package c\n", "b/b.go", "package b\n"), nil},
		{"not listed", made("ARCHITECTURE.md", "| `a` | x |\n", "a/a.go", "package a\n", "b/b.go", "package b\n"), []string{"does not list b"}},
		{"gone", made("ARCHITECTURE.md", "| `a` | x |\n"), []string{"ARCHITECTURE.md:1: no such package: a"}},
		{"missing", made("a.md", ""), []string{"missing"}},
	})
}
