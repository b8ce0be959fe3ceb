// SPDX-License-Identifier: Apache-2.0

// Package testtext writes a text in the forms in which editors and shells save it, and collects the output of a test.
package testtext

import (
	"encoding/binary"
	"strings"
	"unicode/utf16"
)

// UTF16 returns text in UTF-16. It adds no byte order mark.
func UTF16(text string, order binary.AppendByteOrder) string {
	var out []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		out = order.AppendUint16(out, unit)
	}
	return string(out)
}

// Forms returns the forms of a text by their names. Each has the same meaning as the text.
func Forms(text string) map[string]string {
	crlf := strings.ReplaceAll(text, "\n", "\r\n")
	return map[string]string{
		"UTF-8":              text,
		"CRLF":               crlf,
		"UTF-8 with mark":    "\ufeff" + crlf,
		"UTF-16LE with mark": UTF16("\ufeff"+crlf, binary.LittleEndian),
		"UTF-16BE with mark": UTF16("\ufeff"+text, binary.BigEndian),
	}
}

// WithoutMark returns text in UTF-16 without a byte order mark, as PowerShell's >> appends it to any file.
func WithoutMark(text string) string { return UTF16(text, binary.LittleEndian) }
