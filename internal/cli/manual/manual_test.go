// SPDX-License-Identifier: Apache-2.0

package manual

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestRender(t *testing.T) {
	for _, row := range []struct{ name, markdown, want string }{
		{"headings", "# A *page*\nText.\n## Part\n### Detail\n", "A page\n\n    Text.\n\nPart\n\n  Detail\n"},
		{"paragraph", "one two three four five six seven eight nine ten\neleven", "    one two three four five six seven\n    eight nine ten eleven\n"},
		{"marks", "**Set** `x  y`, a\\*b &lt; &amp; <b>5</b><br>6 <https://a.b/c>", "    Set x y, a*b < & 5 6 https://a.b/c\n"},
		{"command stays on its line", "a word or two more, and `evensong help x`", "    a word or two more, and\n    evensong help x\n"},
		{"links", "[b](b.md#c) [b.md](b.md) [d](#e)\n[f](protocol/g.md) [h](https://i)\n",
			"    b (evensong help b) evensong help b d\n    f (docs/protocol/g.md in the source) h\n    (https://i)\n"},
		{"links between folders", "[p](../clients/python/README.md) [i](../../docs/i.md#c) [r](../README.md)\n",
			"    p (evensong help client-python) i\n    (evensong help i) r\n"},
		{"picture", "![three daemons](a.svg)\n\n```mermaid\naccTitle: One order\nA --> B\n```\n", "    [picture: three daemons]\n\n    [picture: One order]\n"},
		{"code", "Run:\n\n    a `b`\n\n      c\n\n```sh\nd *e*\n```\n", "    Run:\n\n        a `b`\n\n          c\n\n        d *e*\n"},
		{"list", "1. one\n2. two is so long that it takes a second line\n   - three\n\n   more\n\n       code\n\nend",
			"    1. one\n    2. two is so long that it takes a\n       second line\n\n       - three\n\n       more\n\n           code\n\n    end\n"},
		{"comment", "<!-- run\nx -->\n\n    $ a\n", "        $ a\n"},
		{"note", "> [!WARNING]\n> Restart it.\n", "      WARNING: Restart it.\n"},
		{"table", "| a | n |\n| --- | ---: |\n| `x\\|y` | 1 |\n| z | 234 |\n", "    a      n\n    -      -\n    x|y    1\n    z    234\n"},
		{"wrapped table", "| a | b |\n|---|---|\n| x | one two three four five six seven eight |\n| y | z |\n",
			"    a  b\n    -  -\n    x  one two three four five six seven\n       eight\n\n    y  z\n"},
		{"table that does not fit", "| a | b | c |\n|---|---|---|\n| x | one-two-three-four-five | one-two-three-four |\n",
			"    x\n      b: one-two-three-four-five\n      c: one-two-three-four\n"},
	} {
		if diff := cmp.Diff(row.want, Render(row.markdown, 42, false)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", row.name, diff)
		}
	}
	const want = "\x1b[1mA\x1b[0m\n\n    \x1b[1mb\x1b[0m \x1b[1mc\x1b[0m \x1b[4md\x1b[0m\n"
	if got := Render("# A\n`b c` *d*", 80, true); got != want {
		t.Errorf("with styles: %q, want %q", got, want)
	}
}

// TestPages: no page leaves marks of Markdown in its text, and all fit a terminal. Code is as wide as it is.
func TestPages(t *testing.T) {
	for _, topic := range Topics() {
		for i, line := range strings.Split(topic.Render(80, false), "\n") {
			isCode := strings.HasPrefix(line, strings.Repeat(" ", 2*margin))
			if !isCode && (strings.Contains(line, "](") || columns(line) > 80 && strings.Count(line, " ") > margin) {
				t.Errorf("%s, line %d: %q", topic.Name, i+1, line)
			}
		}
	}
}
