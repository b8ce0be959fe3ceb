// SPDX-License-Identifier: Apache-2.0

// Package textfile reads text as editors and shells save it. Each command that reads a file or an input uses it.
//
// It converts UTF-16 and removes byte order marks, because their meaning is certain. It does not convert Latin-1: the
// same bytes are other characters in other code pages. It also finds comments in the syntax of other formats. It has
// the texts of the messages about Latin-1 and such comments.
package textfile

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"unicode/utf16"
	"unicode/utf8"
)

// Mark is the byte order mark in UTF-8.
const Mark = "\ufeff"

// NotUTF8 describes text with bytes that are not UTF-8. Messages put it after the word "is".
const NotUTF8 = "not UTF-8, but perhaps Latin-1"

// SaveAsUTF8 is the advice for each problem of an encoding.
const SaveAsUTF8 = "save the text as UTF-8"

// ErrZeroBytes reports a file that is not text in one encoding. PowerShell's >> appends UTF-16 to any file.
var ErrZeroBytes = errors.New("the file is not text: it contains zero bytes, as UTF-32 or a part in UTF-16 does")

// headBytes is the number of bytes that decide on the encoding.
const headBytes = 4

// orderOf returns the byte order of text in UTF-16, and nil for other data. Text without a mark must begin with two
// characters of ASCII or Latin-1.
func orderOf(head []byte) binary.ByteOrder {
	for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
		isPlain := func(at int) bool {
			unit := order.Uint16(head[at:])
			return unit <= 0xff && !isControl(rune(unit))
		}
		hasMark := len(head) >= 2 && order.Uint16(head) == 0xfeff
		beginsPlain := len(head) >= headBytes && isPlain(0) && isPlain(2)
		if hasMark || beginsPlain {
			return order
		}
	}
	return nil
}

// isControl reports whether c is a control character other than tab, CR and LF.
func isControl(c rune) bool {
	isSpace := c == '\t' || c == '\r' || c == '\n'
	return c < ' ' && !isSpace || c == 0x7f
}

// HasControls reports whether data has control characters other than tab, CR and LF.
func HasControls(data []byte) bool { return bytes.ContainsFunc(data, isControl) }

// A Reader returns its input without the first byte order mark, and converts UTF-16 to UTF-8. Other input passes
// unchanged. It never waits for more than a line, so it can read from a terminal.
type Reader struct {
	in      *bufio.Reader
	begun   bool
	order   binary.ByteOrder // nil: the input is not UTF-16
	decoded bytes.Buffer     // not read yet
}

// NewReader returns a Reader for in. It reads nothing yet.
func NewReader(in io.Reader) *Reader { return &Reader{in: bufio.NewReader(in)} }

// IsUTF16 reports whether the input is in UTF-16. The result is valid after the first Read.
func (r *Reader) IsUTF16() bool { return r.order != nil }

// Read implements [io.Reader]. Half of a surrogate pair becomes a byte that is not UTF-8, so that parsers report it.
func (r *Reader) Read(p []byte) (int, error) {
	if !r.begun {
		r.begun = true
		err := r.begin()
		if err != nil {
			return 0, err
		}
	}
	if r.order == nil {
		return r.in.Read(p)
	}
	for r.decoded.Len() == 0 || r.decoded.Len() < len(p) && r.in.Buffered() >= headBytes {
		err := r.decode()
		if err != nil {
			return 0, err
		}
	}
	return r.decoded.Read(p)
}

// begin finds the encoding, and skips its mark.
func (r *Reader) begin() (err error) {
	var head []byte
	for err == nil && len(head) < headBytes && !bytes.HasSuffix(head, []byte("\n")) {
		_, err = r.in.Peek(len(head) + 1)
		head, _ = r.in.Peek(min(headBytes, r.in.Buffered()))
	}
	if errors.Is(err, io.EOF) && len(head) > 0 {
		err = nil
	}
	r.order = orderOf(head)
	switch {
	case err != nil:
	case r.order != nil && r.order.Uint16(head) == 0xfeff:
		_, err = r.in.Discard(2)
	case bytes.HasPrefix(head, []byte(Mark)):
		_, err = r.in.Discard(len(Mark))
	}
	return err
}

// decode converts one character. It drops a single byte at the end, such as the newline that a shell appends.
func (r *Reader) decode() error {
	units, err := r.in.Peek(2)
	if err != nil {
		return err
	}
	c := rune(r.order.Uint16(units))
	size := 2
	if utf16.IsSurrogate(c) {
		units, _ = r.in.Peek(4) // the next call meets the end or the error again
		if len(units) == 4 {
			pair := utf16.DecodeRune(c, rune(r.order.Uint16(units[2:])))
			if pair != utf8.RuneError {
				c = pair
				size = 4
			}
		}
	}
	if utf16.IsSurrogate(c) {
		r.decoded.WriteByte(0xff)
	} else {
		r.decoded.WriteRune(c)
	}
	_, err = r.in.Discard(size)
	return err
}

// Decode returns data as a Reader does. It also keeps lines in UTF-8 that a shell has appended to a file in UTF-16.
func Decode(data []byte) []byte {
	appended := appendedTo(data)
	text, _ := io.ReadAll(NewReader(bytes.NewReader(data[:len(data)-len(appended)]))) // a bytes.Reader cannot fail
	return append(text, appended...)
}

// appendedTo returns the text in UTF-8 that follows the last line of a file in UTF-16.
func appendedTo(data []byte) []byte {
	order := orderOf(data)
	if order == nil {
		return nil
	}
	end := len(data) &^ 1
	for end > 0 && order.Uint16(data[end-2:]) != '\n' {
		end -= 2
	}
	rest := data[end:]
	isText := utf8.Valid(rest) && !HasControls(rest)
	if end == 0 || len(rest) < headBytes || !isText {
		return nil
	}
	return rest
}

// Lines returns the text of a file of settings, with lines that end in LF or CRLF. It also removes the marks that
// joined files have at the start of a line. With ErrZeroBytes, it still returns the text.
func Lines(data []byte) ([]byte, error) {
	text := Decode(data)
	if bytes.IndexByte(text, '\n') < 0 {
		text = bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
	}
	text = bytes.ReplaceAll(text, []byte("\n"+Mark), []byte("\n"))
	if bytes.IndexByte(text, 0) >= 0 {
		return text, ErrZeroBytes
	}
	return text, nil
}

// OtherEncoding describes data that looks like text, but is not in UTF-8. Messages put the result after the word "is".
// It is empty for UTF-8 and for binary data. Commands that must keep each byte use it for a warning.
func OtherEncoding(data []byte) string {
	if orderOf(data) != nil && !HasControls(Decode(data)) {
		return "in UTF-16"
	}
	if utf8.Valid(data) || HasControls(data) {
		return ""
	}
	ascii := 0
	for _, b := range data {
		if b < utf8.RuneSelf {
			ascii++
		}
	}
	if 2*ascii < len(data) {
		return ""
	}
	return NotUTF8
}
