// SPDX-License-Identifier: Apache-2.0

package textfile

import "strings"

// foreignMarkers begin or end comments in other formats. The files of Evensong have only #.
var foreignMarkers = []string{";", "//", "/*", "*/", "--", "<!--"}

// foreignWords begin comments in other formats only before a space, because names and values can begin like them.
var foreignWords = []string{"REM", "rem", "%"}

// Marker returns the marker of a foreign comment with which text begins. Empty: there is none.
func Marker(text string) string {
	for _, marker := range foreignMarkers {
		if strings.HasPrefix(text, marker) {
			return marker
		}
	}
	for _, word := range foreignWords {
		rest, found := strings.CutPrefix(text, word)
		if found && strings.HasPrefix(rest, " ") {
			return word
		}
	}
	return ""
}

// FindMarker returns the first marker of a foreign comment in a line, and its offset. Empty: there is none. A marker
// begins a word, because paths and patterns have the same characters. Only a semicolon also counts within a word.
func FindMarker(line string) (marker string, at int) {
	for i := range len(line) {
		marker = Marker(line[i:])
		beginsWord := i == 0 || line[i-1] == ' ' || line[i-1] == '\t'
		if marker == ";" || marker != "" && beginsWord {
			return marker, i
		}
	}
	return "", 0
}

// CommentInJSON returns the offset of the first comment outside the strings of a text in JSON, or -1.
func CommentInJSON(text []byte) int {
	quoted := false
	for i := 0; i < len(text); i++ {
		c := text[i]
		switch {
		case c == '\\' && quoted:
			i++
		case c == '"':
			quoted = !quoted
		case quoted:
		case c == '#' || Marker(string(text[i:min(i+len("<!--"), len(text))])) != "":
			return i
		}
	}
	return -1
}

// NoComment returns the cause and the advice for a marker in a file whose comments begin with #.
func NoComment(marker string) (cause, advice string) {
	if marker == "/*" || marker == "*/" {
		return "comments begin with #", "write # before each line of the comment, in place of /* and */"
	}
	if marker == "<!--" {
		return "comments begin with #", "write # before each line of the comment, in place of <!-- and -->"
	}
	return "comments begin with #", "write # in place of " + marker
}
