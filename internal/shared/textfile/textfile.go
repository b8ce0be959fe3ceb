// SPDX-License-Identifier: Apache-2.0

// Package textfile reads text as editors and shells save it: in UTF-8, or in UTF-16 with a byte order mark. Each
// command that reads a file or an input uses it.
package textfile

import (
	"bytes"
	"errors"
	"io"
	"regexp"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Mark is the byte order mark in UTF-8.
const Mark = "\ufeff"

// Texts for messages.
const (
	SaveAsUTF8 = "save the text as UTF-8"
	OnlyHash   = "comments begin with #"
)

var (
	errUTF16   = errors.New("the text is not valid UTF-16; " + SaveAsUTF8)
	errNotText = errors.New("the line has zero bytes or a carriage return; " + SaveAsUTF8 + ", with LF or CRLF")
)

// A Reader returns its input without the first byte order mark, and converts UTF-16 to UTF-8.
type Reader struct {
	io.Reader
	decoder *decoder
}

// NewReader returns a Reader for in. It reads nothing yet.
func NewReader(in io.Reader) Reader {
	d := &decoder{Transformer: unicode.BOMOverride(transform.Nop)}
	return Reader{transform.NewReader(in, d), d}
}

// IsUTF16 reports whether the input is in UTF-16. The result is valid after the first Read.
func (r Reader) IsUTF16() bool { return r.decoder.first >= 0xfe }

// decoder corrects two habits of BOMOverride. That waits for three bytes, which a typed "q" and its newline lack. And
// it turns invalid UTF-16 into U+FFFD, which would change a password.
type decoder struct {
	transform.Transformer
	first byte // of the input
}

func (d *decoder) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	if d.first == 0 && len(src) > 0 {
		d.first = max(src[0], 1)
		atEOF = atEOF || d.first < Mark[0] // no mark can follow
	}
	nDst, nSrc, err = d.Transformer.Transform(dst, src, atEOF)
	if d.first >= 0xfe {
		if valid, _, found := bytes.Cut(dst[:nDst], []byte(string(utf8.RuneError))); found {
			return len(valid), nSrc, errUTF16
		}
	}
	return nDst, nSrc, err
}

// notText matches the traces of UTF-16 without a mark, and of lines that end in CR alone.
var notText = regexp.MustCompile(`\x00|\r[^\r\n]`)

// Decode returns the text of a file of settings, without the marks that joined files have at the start of a line. An
// error comes with the number of its line.
func Decode(data []byte) (text []byte, line int, err error) {
	text, err = io.ReadAll(NewReader(bytes.NewReader(data)))
	if at := notText.FindIndex(text); at != nil {
		text, err = text[:at[0]], errNotText
	}
	newline := []byte("\n")
	if err == nil && bytes.HasSuffix(data, newline) && !bytes.HasSuffix(text, newline) {
		err = errUTF16 // a shell has appended UTF-8, whose bytes pair up to other characters
	}
	if err != nil {
		return nil, bytes.Count(text, newline) + 1, err
	}
	return bytes.ReplaceAll(text, []byte("\n"+Mark), newline), 0, nil
}

var foreignComment = regexp.MustCompile(`^(;|//|/\*|--|<!--|(REM|rem|%)\s)`)

// IsForeignComment reports whether text begins like a comment in another syntax. Parsers ask only where such a comment
// would be valid input, so that an entry would stay in force although its author has commented it out.
func IsForeignComment(text string) bool { return foreignComment.MatchString(text) }
