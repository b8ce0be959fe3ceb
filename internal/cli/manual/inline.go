// SPDX-License-Identifier: Apache-2.0

package manual

import (
	"html"
	"regexp"
	"strings"
)

// A style is an escape sequence that begins a way to show text; "" is plain text.
type style string

const (
	plain     style = ""
	bold      style = "\x1b[1m"
	underline style = "\x1b[4m"
)

// on shows each word of a text in this style. Each word has its own codes, because a line may end after it.
func (s style) on(text string) string {
	if s == plain || strings.TrimSpace(text) == "" {
		return text
	}
	var b strings.Builder
	for i, word := range strings.Split(text, " ") {
		if i > 0 {
			b.WriteByte(' ')
		}
		if word != "" {
			b.WriteString(string(s) + strings.ReplaceAll(word, glue, "\x1b[0m"+glue+string(s)) + "\x1b[0m")
		}
	}
	return b.String()
}

// inline are the marks inside a paragraph, in the order of their tests at a position.
var inline = regexp.MustCompile(`(?s)` + strings.Join([]string{
	"(?P<code>`+)",
	`\\(?P<escaped>[!-/:-@\[-` + "`" + `{-~])`,
	`!\[(?P<alt>[^\]]*)\]\([^)]*\)`,
	`\[(?P<text>(?:[^\[\]]|\[[^\]]*\])+)\]\((?P<to>[^)\s]*)[^)]*\)`,
	`<(?P<address>https?://[^>\s]+)>`,
	`<img[^>]*\balt="(?P<picture>[^"]*)"[^>]*>`,
	`<!--.*?-->|</?[a-z]+[^>]*>`,
	`\*\*(?P<strong>[^\s*](?:.*?[^\s])??)\*\*`,
	`\*(?P<emphasis>[^\s*](?:[^*]*[^\s*])?)\*`,
}, "|"))

// spans turns the marks inside a paragraph into styles, and links into commands or addresses that a user can open.
func (r renderer) spans(text string) string {
	var b strings.Builder
	for text != "" {
		at := inline.FindStringSubmatchIndex(text)
		if at == nil {
			break
		}
		b.WriteString(html.UnescapeString(text[:at[0]]))
		rest := text[at[1]:]
		group := func(name string) (string, bool) {
			i := 2 * inline.SubexpIndex(name)
			if at[i] < 0 {
				return "", false
			}
			return text[at[i]:at[i+1]], true
		}
		if mark, ok := group("code"); ok {
			code, after, closed := strings.Cut(rest, mark)
			if !closed {
				b.WriteString(mark)
			} else {
				code = strings.Join(strings.Fields(code), glue)
				b.WriteString(r.code.on(code))
				rest = after
			}
		} else if s, ok := group("escaped"); ok {
			b.WriteString(s)
		} else if s, ok := group("alt"); ok {
			b.WriteString("[picture: " + s + "]")
		} else if s, ok := group("picture"); ok {
			b.WriteString("[picture: " + s + "]")
		} else if s, ok := group("address"); ok {
			b.WriteString(s)
		} else if s, ok := group("text"); ok {
			to, _ := group("to")
			b.WriteString(r.link(s, to))
		} else if s, ok := group("strong"); ok {
			b.WriteString(r.strong.on(r.spans(s)))
		} else if s, ok := group("emphasis"); ok {
			b.WriteString(r.emphasis.on(r.spans(s)))
		} else if strings.HasPrefix(text[at[0]:at[1]], "<br") {
			b.WriteByte(' ')
		}
		text = rest
	}
	b.WriteString(html.UnescapeString(text))
	return b.String()
}

// link returns a link's text with the command that shows its page. For a page about protocols, it names the file.
func (r renderer) link(text, to string) string {
	shown := r.spans(text)
	file, _, _ := strings.Cut(to, "#")
	switch {
	case file == "":
		return shown // on the same page
	case strings.Contains(to, "://"):
		if to == text {
			return to
		}
		return shown + " (" + to + ")"
	}
	if strings.HasPrefix(file, "wire/") || strings.HasPrefix(file, "protocol/") {
		return shown + " (docs/" + file + " in the source)"
	}
	name := topicOf(file)
	if name == "" {
		return shown // in the source only
	}
	command := r.code.on(strings.Join([]string{"evensong", "help", name}, glue))
	if strings.Trim(text, "`") == file {
		return command
	}
	return shown + " (" + command + ")"
}
