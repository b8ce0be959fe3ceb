// SPDX-License-Identifier: Apache-2.0

package config

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"unicode/utf16"
)

// textOf returns the text of a file, or says why the file cannot be used.
func textOf(data []byte) (text []byte, wrong string) {
	if len(data) > MaxFileSize {
		return nil, fmt.Sprintf("the file is larger than %d bytes", MaxFileSize)
	}
	if text = plainText(data); bytes.IndexByte(text, 0) >= 0 {
		return nil, "the file is not text: it contains zero bytes"
	}
	return text, ""
}

// plainText is the text of a file as the parsers want it: UTF-8 without a byte order mark, with lines that end in "\n"
// or "\r\n". Editors on Windows save UTF-16 with a mark. Anything else stays as it is.
func plainText(data []byte) []byte {
	var order binary.ByteOrder
	switch {
	case bytes.HasPrefix(data, []byte{0xff, 0xfe}):
		order = binary.LittleEndian
	case bytes.HasPrefix(data, []byte{0xfe, 0xff}):
		order = binary.BigEndian
	}
	if order != nil {
		units := make([]uint16, 0, len(data)/2)
		for i := 2; i+1 < len(data); i += 2 {
			units = append(units, order.Uint16(data[i:]))
		}
		data = []byte(string(utf16.Decode(units)))
	}
	data = bytes.TrimPrefix(data, []byte("\ufeff"))
	if bytes.IndexByte(data, '\r') >= 0 && bytes.IndexByte(data, '\n') < 0 {
		data = bytes.ReplaceAll(data, []byte("\r"), []byte("\n"))
	}
	return data
}
