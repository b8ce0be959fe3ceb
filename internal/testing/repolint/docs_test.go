// SPDX-License-Identifier: Apache-2.0

package repolint

import (
	"bytes"
	"fmt"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode"
)

// A heading is one line of a Markdown file that begins with number signs.
type heading struct {
	level int
	text  string
	line  int
}

// A link is one target in a Markdown file.
type link struct {
	target string
	line   int
}

var (
	headingLine = regexp.MustCompile(`^(#{1,6})[ \t]+(.*?)[ \t]*#*$`)
	inlineLink  = regexp.MustCompile(`\]\(\s*<?([^()\s>]*(?:\([^()\s]*\)[^()\s>]*)*)>?(?:\s+["'][^"']*["'])?\s*\)`)
	refLink     = regexp.MustCompile(`^ {0,3}\[[^\]^]+\]:\s*<?(\S+?)>?(?:\s+["'(].*)?$`)
	namedAnchor = regexp.MustCompile(`<a\s+(?:id|name)="([^"]+)"`)
	codeSpan    = regexp.MustCompile("`+[^`]*`+")
)

// A page is what the checks need of a Markdown file.
type page struct {
	headings []heading
	links    []link
	anchors  map[string]bool
	prose    []string // its lines, those inside code fences emptied
}

func parsePage(data []byte) *page {
	p := &page{anchors: map[string]bool{}}
	used := map[string]int{}
	fence := ""
	for i, line := range strings.Split(string(data), "\n") {
		line = strings.TrimRight(line, "\r")
		trimmed := strings.TrimLeft(line, " ")
		if fence != "" {
			if strings.HasPrefix(trimmed, fence) {
				fence = ""
			}
			p.prose = append(p.prose, "")
			continue
		}
		if strings.HasPrefix(trimmed, "```") || strings.HasPrefix(trimmed, "~~~") {
			fence = trimmed[:3]
			p.prose = append(p.prose, "")
			continue
		}
		p.prose = append(p.prose, line)
		if m := headingLine.FindStringSubmatch(line); m != nil {
			p.headings = append(p.headings, heading{len(m[1]), m[2], i + 1})
			s := slug(m[2])
			if n := used[s]; n > 0 {
				p.anchors[fmt.Sprintf("%s-%d", s, n)] = true
			} else {
				p.anchors[s] = true
			}
			used[s]++
		}
		for _, m := range namedAnchor.FindAllStringSubmatch(line, -1) {
			p.anchors[m[1]] = true
		}
		bare := codeSpan.ReplaceAllString(line, "``")
		for _, m := range inlineLink.FindAllStringSubmatch(bare, -1) {
			p.links = append(p.links, link{m[1], i + 1})
		}
		if m := refLink.FindStringSubmatch(bare); m != nil {
			p.links = append(p.links, link{m[1], i + 1})
		}
	}
	return p
}

// slug is the anchor that a heading gets on the usual hosts: lower case, letters, digits, hyphens and underscores
// only, spaces to hyphens. Markup inside the heading does not count.
func slug(text string) string {
	text = regexp.MustCompile(`\[([^\]]*)\]\([^)]*\)`).ReplaceAllString(text, "$1")
	var b strings.Builder
	for _, r := range strings.ToLower(text) {
		switch {
		case unicode.IsLetter(r), unicode.IsDigit(r), r == '-', r == '_':
			b.WriteRune(r)
		case r == ' ':
			b.WriteByte('-')
		}
	}
	return b.String()
}

// markdown are the documents of the tree, without those that tests use as data.
func (t *tree) markdown() []*file {
	return slices.DeleteFunc(slices.Clone(t.files), func(f *file) bool {
		return path.Ext(f.path) != ".md" || slices.Contains(strings.Split(f.path, "/"), "testdata")
	})
}

// checkLinks requires every relative link to lead to a file or directory of the repository, and its anchor to a
// heading.
func checkLinks(t *tree) []problem {
	var out []problem
	pages := map[string]*page{}
	for _, f := range t.markdown() {
		pages[f.path] = parsePage(f.data)
	}
	for _, f := range t.markdown() {
		for _, l := range pages[f.path].links {
			bad := func(text string) {
				out = append(out, problem{f.path, l.line, fmt.Sprintf("link to %q: %s", l.target, text)})
			}
			u, err := url.Parse(l.target)
			switch {
			case err != nil:
				bad("not a URL")
				continue
			case u.Scheme != "" || u.Host != "":
				continue // the test needs no network
			case strings.HasPrefix(u.Path, "/"):
				bad("absolute path")
				continue
			}
			to := f.path
			if u.Path != "" {
				to = path.Join(path.Dir(f.path), u.Path)
			}
			switch {
			case !t.exists(to):
				bad("no such file")
			case u.Fragment == "":
			case pages[to] == nil:
				bad("an anchor needs a Markdown file")
			case !pages[to].anchors[u.Fragment]:
				bad("no such heading")
			}
		}
	}
	return out
}

const (
	protocolDocs  = "docs/protocol"
	deviationsDoc = protocolDocs + "/deviations.md"
	guarantees    = "docs/protocol/rules.md"
	dependencies  = "docs/decisions/0002-dependencies.md"
	decisionsDir  = "docs/decisions"
)

// checkDecisions requires each decision record to have a unique number, the same in its name and its title.
func checkDecisions(t *tree) []problem {
	var out []problem
	first := map[string]string{}
	for _, f := range t.markdown() {
		if path.Dir(f.path) != decisionsDir {
			continue
		}
		number, _, _ := strings.Cut(path.Base(f.path), "-")
		if other := first[number]; other != "" {
			out = append(out, problem{f.path, 0, "has the number of " + path.Base(other)})
		}
		first[number] = f.path
		if !strings.HasPrefix(string(f.data), "# "+number+": ") {
			out = append(out, problem{f.path, 1, "the title does not begin with " + number + ":"})
		}
	}
	return out
}

// checkerRow is a row of the table under "Rules and tests": a package below internal, and the rules that it checks,
// with ranges such as "VS-1 to VS-9".
var (
	checkerRow = regexp.MustCompile("^\\| `(internal/[a-z/]+|replicated|evensongtest)` \\| ([^|]+) \\|$")
	ruleRange  = regexp.MustCompile(`^([A-Z]+)-(\d+) to ([A-Z]+)-(\d+)$`)
	ruleName   = regexp.MustCompile(`^[A-Z]+(?:-\d+)?$`)
	ruleOfPage = regexp.MustCompile(`(?m)^\*\*((?:EVS|GRP|VS|PC|DATA|LIVE)-\d+)\b`)
)

// rulesOf lists the rules in a cell of the table; bad is the part that is none.
func rulesOf(cell string) (rules []string, bad string) {
	for part := range strings.SplitSeq(cell, ", ") {
		if m := ruleRange.FindStringSubmatch(part); m != nil && m[1] == m[3] {
			first, _ := strconv.Atoi(m[2])
			last, _ := strconv.Atoi(m[4])
			for i := first; i <= last; i++ {
				rules = append(rules, fmt.Sprintf("%s-%d", m[1], i))
			}
		} else if ruleName.MatchString(part) {
			rules = append(rules, part)
		} else {
			return nil, part
		}
	}
	return rules, ""
}

// hasWord reports whether a text has a whole word. A pattern alone would be slow in all text before its first place.
func hasWord(text []byte, word string) bool {
	first := bytes.Index(text, []byte(word))
	return first >= 0 && regexp.MustCompile(`\b`+word+`\b`).Match(text[max(first-1, 0):])
}

// checkCheckers requires each page about a layer to name the layer's rules and the package that checks them. That
// package must know each of them. Each rule of protocol/rules.md must be on one of these pages, so that each has a
// checker. A package without code is not checked.
func checkCheckers(t *tree) []problem {
	code := map[string][]byte{}
	for _, f := range t.goFiles() {
		code[path.Dir(f.path)] = append(code[path.Dir(f.path)], f.data...)
	}
	var out []problem
	checked := map[string]bool{}
	for _, f := range t.markdown() {
		if path.Dir(f.path) != protocolDocs || f.path == deviationsDoc || f.path == guarantees {
			continue
		}
		found := false
		for i, line := range parsePage(f.data).prose {
			m := checkerRow.FindStringSubmatch(line)
			if m == nil {
				continue
			}
			found = true
			rules, bad := rulesOf(m[2])
			if bad != "" {
				out = append(out, problem{f.path, i + 1, fmt.Sprintf("%q is no rule", bad)})
			}
			for _, rule := range rules {
				checked[rule] = true
				if code[m[1]] != nil && !hasWord(code[m[1]], rule) {
					out = append(out, problem{f.path, i + 1, fmt.Sprintf("%s has no checker for %s", m[1], rule)})
				}
			}
		}
		if !found {
			out = append(out, problem{f.path, 0, "no checkers listed"})
		}
	}
	if f := t.byPath[guarantees]; f != nil {
		for _, m := range ruleOfPage.FindAllSubmatchIndex(f.data, -1) {
			if rule := string(f.data[m[2]:m[3]]); !checked[rule] {
				out = append(out, problem{f.path, 1 + strings.Count(string(f.data[:m[0]]), "\n"), "no page about a layer names a checker for " + rule})
			}
		}
	}
	return out
}

// deviation begins a comment, or a sentence in one, about a difference from the papers. goPath is the form of a file
// name in the page about them.
var (
	deviation = regexp.MustCompile(`(?:^//\s*|[.;:)]\s+)Deviation:`)
	goPath    = regexp.MustCompile("`([\\w./-]+\\.go)`")
)

// checkDeviations requires the page about deviations to list each comment "// Deviation:", by file. It must mention a
// file as often as it has such comments, and no other file.
func checkDeviations(t *tree) []problem {
	var out []problem
	listed := map[string]int{}
	doc := t.byPath[deviationsDoc]
	if doc != nil {
		for _, m := range goPath.FindAllStringSubmatch(string(doc.data), -1) {
			listed[m[1]]++
		}
	}
	counted := map[string]bool{}
	for _, f := range t.goFiles() {
		n, line := 0, 0
		for _, c := range comments(f) {
			if deviation.MatchString(c.Text) {
				n, line = n+1, t.line(c.Pos())
			}
		}
		counted[f.path] = n > 0
		if n != listed[f.path] {
			out = append(out, problem{f.path, line, fmt.Sprintf("has %d comments that admit a deviation, %s lists the file %d times", n, deviationsDoc, listed[f.path])})
		}
	}
	if doc != nil {
		for _, m := range goPath.FindAllStringSubmatch(string(doc.data), -1) {
			if _, ok := counted[m[1]]; !ok {
				out = append(out, problem{deviationsDoc, 0, "no such file: " + m[1]})
			}
		}
	}
	return out
}

var ruleNumber = regexp.MustCompile(`\b(?:EVS|GRP|VS|PC|DATA|LIVE|M|P)-[1-9]\d?\b`)

// ruleDefinitions are the places where protocol/rules.md introduces a rule: bold at the start of a paragraph, or the
// first cell of the table of pitfalls.
var ruleDefinitions = regexp.MustCompile(`(?m)^(?:\*\*|\| )((?:EVS|GRP|VS|PC|DATA|LIVE|M|P)-\d+)\b`)

// checkCitations requires each rule number in a comment or document to be in protocol/rules.md.
func checkCitations(t *tree) []problem {
	source := t.byPath[guarantees]
	if source == nil {
		return []problem{{guarantees, 0, "missing: the code cites its rules"}}
	}
	defined := map[string]bool{}
	for _, m := range ruleDefinitions.FindAllStringSubmatch(string(source.data), -1) {
		defined[m[1]] = true
	}
	var out []problem
	look := func(f *file, line int, text string) {
		for _, at := range ruleNumber.FindAllStringIndex(text, -1) {
			if id := text[at[0]:at[1]]; !defined[id] {
				out = append(out, problem{f.path, line + strings.Count(text[:at[0]], "\n"), "cites " + id + ", which " + guarantees + " does not have"})
			}
		}
	}
	for _, f := range t.goFiles() {
		for _, c := range comments(f) {
			look(f, t.line(c.Pos()), c.Text)
		}
	}
	for _, f := range t.markdown() {
		look(f, 1, string(f.data))
	}
	return out
}

// citedStep is a step of a protocol page, as comments cite it: "ring.md, step 6", "ring.md, steps 3 to 9".
var citedStep = regexp.MustCompile(`\b([a-z]+\.md), steps? (\d+)(?:(?: to | and )(\d+))?`)

// checkSteps requires each step that a comment cites to be in the numbered list of its page.
func checkSteps(t *tree) []problem {
	var out []problem
	steps := map[string]bool{}
	for _, f := range t.markdown() {
		if path.Dir(f.path) != protocolDocs {
			continue
		}
		for _, line := range parsePage(f.data).prose {
			if number, _, ok := strings.Cut(line, ". "); ok && strings.Trim(number, "0123456789") == "" {
				steps[path.Base(f.path)+" "+number] = true
			}
		}
	}
	for _, f := range t.goFiles() {
		for _, c := range comments(f) {
			for _, m := range citedStep.FindAllStringSubmatch(c.Text, -1) {
				for _, number := range m[2:] {
					if number != "" && !steps[m[1]+" "+number] {
						out = append(out, problem{f.path, t.line(c.Pos()), fmt.Sprintf("cites step %s of %s, which the page does not have", number, m[1])})
					}
				}
			}
		}
	}
	return out
}

// A requirement is a line of a go.mod.
type requirement struct {
	line            int
	module, version string
}

func requirements(mod *file) (list []requirement) {
	in := false
	for i, line := range strings.Split(string(mod.data), "\n") {
		f := strings.Fields(line)
		switch {
		case len(f) == 2 && f[0] == "require" && f[1] == "(":
			in = true
			continue
		case len(f) > 0 && f[0] == ")":
			in = false
			continue
		case len(f) >= 3 && f[0] == "require":
			f = f[1:]
		case !in || len(f) < 2 || strings.HasPrefix(f[0], "//"):
			continue
		}
		list = append(list, requirement{i + 1, f[0], f[1]})
	}
	return list
}

// checkDependencies requires a line with a reason for each module that the workspace requires, also for indirect ones.
// All its modules must name the same version: tests use the highest one, and users of a library get the library's.
func checkDependencies(t *tree) []problem {
	reasons := ""
	if doc := t.byPath[dependencies]; doc != nil {
		reasons = string(doc.data)
	}
	var out []problem
	versions := map[string]string{}
	for _, dir := range t.workspace() {
		name := path.Join(dir, "go.mod")
		if t.byPath[name] == nil {
			return []problem{{name, 0, "missing"}}
		}
		for _, r := range requirements(t.byPath[name]) {
			other, seen := versions[r.module]
			versions[r.module] = r.version
			switch {
			case seen && other != r.version:
				out = append(out, problem{name, r.line, fmt.Sprintf("another go.mod has %s %s", r.module, other)})
			case !seen && !strings.HasPrefix(r.module+"/", t.module+"/") && !strings.Contains(reasons, "`"+r.module+"`"):
				out = append(out, problem{name, r.line, fmt.Sprintf("no reason for `%s` in %s", r.module, dependencies)})
			}
		}
	}
	return out
}

const manualIndex = "docs/README.md"

// checkListed requires the README to link to the manual's index, and the index to each page that is directly in docs.
// So each page is within two links of the README.
func checkListed(t *tree) []problem {
	var out []problem
	for _, f := range t.markdown() {
		if path.Dir(f.path) != "docs" {
			continue
		}
		from := manualIndex
		if f.path == manualIndex {
			from = "README.md"
		}
		if t.byPath[from] == nil {
			return []problem{{from, 0, "missing"}}
		}
		leadsHere := func(l link) bool { return path.Join(path.Dir(from), l.target) == f.path }
		if !slices.ContainsFunc(parsePage(t.byPath[from].data).links, leadsHere) {
			out = append(out, problem{f.path, 0, from + " has no link to it"})
		}
	}
	return out
}

func TestListed(t *testing.T) {
	report(t, checkListed(repository(t)))
	manual := func(readme, other string) *tree {
		return made("README.md", readme, manualIndex, "[a](a.md)", "docs/a.md", "", other, "")
	}
	object(t, checkListed, []row{
		{"fine", manual("[all](docs/README.md)", "docs/wire/b.md"), nil},
		{"forgotten", manual("[all](docs/README.md)", "docs/b.md"), []string{"docs/b.md"}},
		{"hidden index", manual("[a](docs/a.md)", "docs/wire/b.md"), []string{manualIndex}},
	})
}

func TestLinks(t *testing.T)        { report(t, checkLinks(repository(t))) }
func TestDecisions(t *testing.T)    { report(t, checkDecisions(repository(t))) }
func TestCheckers(t *testing.T)     { report(t, checkCheckers(repository(t))) }
func TestDeviations(t *testing.T)   { report(t, checkDeviations(repository(t))) }
func TestCitations(t *testing.T)    { report(t, checkCitations(repository(t))) }
func TestSteps(t *testing.T)        { report(t, checkSteps(repository(t))) }
func TestDependencies(t *testing.T) { report(t, checkDependencies(repository(t))) }

// layer is a page about a layer with some lines replaced.
func layer(replace ...string) string {
	s := "# X\n\n## Protocol\n### Free\n\n1. Do it.\n\n## Parameters\n## Rules and tests\n\n" +
		"| checker | rules |\n| --- | --- |\n| `internal/sim/check` | EVS-1, VS-1 to VS-3 |\n"
	return strings.NewReplacer(replace...).Replace(s)
}

func TestDocChecksObject(t *testing.T) {
	object(t, checkDecisions, []row{
		{"fine", made("docs/decisions/0001-a.md", "# 0001: A\n", "docs/decisions/0002-b.md", "# 0002: B\n"), nil},
		{"number twice", made("docs/decisions/0001-a.md", "# 0001: A\n", "docs/decisions/0001-b.md", "# 0001: B\n"), []string{"has the number of 0001-a.md"}},
		{"other number in the title", made("docs/decisions/0001-a.md", "# 0002: A\n"), []string{"does not begin with 0001:"}},
	})
	object(t, checkLinks, []row{
		{"fine", made("README.md", "# A\n[x](docs/b.md#two-words) ![p](p.png) [d](docs) [e](docs/) [w](https://example.com/x) [s](#a)\n\n[r]: docs/b.md \"t\"\n",
			"docs/b.md", "# B\n## Two words\n[up](../README.md)\n", "p.png", ""), nil},
		{"file", made("README.md", "\n[x](gone.md)"), []string{"README.md:2: link to \"gone.md\": no such file"}},
		{"relative to the page", made("docs/a.md", "[x](docs/a.md)"), []string{"no such file"}},
		{"anchor", made("a.md", "# A\n[x](#b)"), []string{"no such heading"}},
		{"anchor elsewhere", made("a.md", "[x](b.md#c)", "b.md", "# D"), []string{"no such heading"}},
		{"anchor in code", made("a.md", "[x](b.go#L3)", "b.go", "package b\n"), []string{"needs a Markdown file"}},
		{"reference", made("a.md", "[x]: gone.md"), []string{"no such file"}},
		{"absolute", made("a.md", "[x](/a.md)"), []string{"absolute"}},
		{"second of a name", made("a.md", "# A\n# A\n[x](#a-1) [y](#a-2)"), []string{"#a-2"}},
		{"inside code", made("a.md", "`[x](gone)`\n```\n[y](gone)\n```\n~~~\n# not a heading\n~~~\n"), nil},
		{"with title", made("a.md", "[x](gone.md \"t\")"), []string{"gone.md"}},
	})
	object(t, checkCheckers, []row{
		{"no code yet", made("docs/protocol/x.md", layer()), nil},
		{"known", made("docs/protocol/x.md", layer(), "internal/sim/check/a.go", "package check\n\nvar _ = \"EVS-1 VS-1 VS-2 VS-3\"\n"), nil},
		{"unknown", made("docs/protocol/x.md", layer(), "internal/sim/check/a.go", "package check\n\nvar _ = \"EVS-10 VS-1 VS-3\"\n"),
			[]string{"x.md:13: internal/sim/check has no checker for EVS-1", "no checker for VS-2"}},
		{"none", made("docs/protocol/x.md", layer("| `internal/sim/check` | EVS-1, VS-1 to VS-3 |\n", "")), []string{"no checkers listed"}},
		{"no rule", made("docs/protocol/x.md", layer("EVS-1", "all")), []string{"\"all\" is no rule"}},
		{"a rule without a checker", made("docs/protocol/x.md", layer(), guarantees, "**EVS-1 A.** x\n\n**EVS-2 B.** x\n"), []string{"rules.md:3: no page about a layer names a checker for EVS-2"}},
	})
	object(t, checkSteps, []row{
		{"fine", made("docs/protocol/x.md", layer(), "client/a.go", "package client\n\n// As x.md, step 1.\n"), nil},
		{"no such step", made("docs/protocol/x.md", layer(), "client/a.go", "package client\n\n// As x.md, steps 1 to 2.\n"), []string{"a.go:3: cites step 2 of x.md"}},
		{"no such page", made("client/a.go", "package client\n\n// As x.md, step 1.\n"), []string{"cites step 1 of x.md"}},
	})
	object(t, checkDeviations, []row{
		{"listed", made(deviationsDoc, "in `client/a.go`\n", "client/a.go", "package client\n\n// Deviation: other.\nvar x int\n"), nil},
		{"not listed", made(deviationsDoc, "", "client/a.go", "package client\n\nvar x int // Deviation: other.\n"), []string{"client/a.go:3: has 1 comments"}},
		{"one of two", made(deviationsDoc, "in `client/a.go`\n", "client/a.go", "package client\n\n// Deviation: one.\n\n// Deviation: two.\n"), []string{"has 2 comments"}},
		{"stale", made(deviationsDoc, "in `client/a.go`\n", "client/a.go", "package client\n"), []string{"has 0 comments"}},
		{"gone", made(deviationsDoc, "in `client/a.go`\n"), []string{"no such file: client/a.go"}},
		{"second sentence", made("client/a.go", "package client\n\n// It is so. Deviation: other.\n"), []string{"has 1 comments"}},
		{"inside a sentence", made("client/a.go", "package client\n\n// No Deviation: here.\n"), nil},
	})
	rules := "**EVS-1 Integrity.** x\n\n| P-1 | x |\n"
	object(t, checkCitations, []row{
		{"fine", made(guarantees, rules, "client/a.go", "package client\n\n// EVS-1, P-1; P-256 is a curve, and EVS-10 in\nvar s = \"EVS-7\"\n"), []string{"client/a.go:3: cites EVS-10"}},
		{"in a block", made(guarantees, rules, "client/a.go", "package client\n\n/*\nx\nEVS-2 */\n"), []string{"client/a.go:5: cites EVS-2"}},
		{"in a document", made(guarantees, rules, "a.md", "x\nP-2\n"), []string{"a.md:2: cites P-2"}},
		{"in the rules themselves", made(guarantees, rules+"see EVS-3\n"), []string{"cites EVS-3"}},
		{"no rules", made("a.md", ""), []string{"missing"}},
	})
	object(t, checkDependencies, []row{
		{"fine", made("go.mod", "module x\n\nrequire a.b/c v1.0.0\n\nrequire (\n\td.e/f v1.0.0 // indirect\n)\n", dependencies, "`a.b/c` and `d.e/f`"), nil},
		{"single", made("go.mod", "module x\n\nrequire a.b/c v1.0.0\n", dependencies, ""), []string{"go.mod:3: no reason for `a.b/c`"}},
		{"block", made("go.mod", "module x\n\nrequire (\n\ta.b/c v1.0.0\n\td.e/f v1.0.0 // indirect\n)\n", dependencies, "`a.b/c/v2`"), []string{"`a.b/c`", "`d.e/f`"}},
		{"workspace", made("go.work", "use ./x", "go.mod", "require a.b/c v1.0.0\n", dependencies, "`a.b/c`",
			"x/go.mod", "require evensong v0.0.0\nrequire a.b/c v1.1.0\nrequire d.e/f v1.0.0\n"),
			[]string{"x/go.mod:2: another go.mod has a.b/c v1.0.0", "x/go.mod:3: no reason for `d.e/f`"}},
		{"no record", made("go.mod", "require a.b/c v1.0.0\n"), []string{"a.b/c"}},
	})
}

func TestSlug(t *testing.T) {
	for _, c := range []struct{ heading, want string }{
		{"Timers and parameters", "timers-and-parameters"},
		{"8.4 Recovery (SRP95 §7; EVS94 §3)", "84-recovery-srp95-7-evs94-3"},
		{"`code` and [link](x.md)", "code-and-link"},
		{"client-protocol, 5_3", "client-protocol-5_3"},
	} {
		if got := slug(c.heading); got != c.want {
			t.Errorf("slug(%q) = %q, want %q", c.heading, got, c.want)
		}
	}
}
