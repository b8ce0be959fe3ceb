// SPDX-License-Identifier: Apache-2.0

// Package backupfile writes and reads the backup of a disk machine. It is a line of text, and then these parts:
//
//	the mark of the store · the output of Freeze, in any number of parts · an empty part · the length of that output
//
// A part has its length in 4 bytes, its content, and the CRC-32C of all earlier bytes of the file in 4 bytes, without
// the earlier checksums. So a reader passes on no damaged byte. The length of the output has 8 bytes. All numbers are
// big-endian.
package backupfile

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"regexp"
	"strings"
)

const (
	// Title begins each backup. The number of the format follows.
	Title     = "evensong disk machine backup "
	firstLine = Title + "1\n"
	// maxPart bounds the content of a part. A longer one is damaged.
	maxPart = 64 << 10
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// laterFormat matches the two bytes after the title if they begin a higher number.
var laterFormat = regexp.MustCompile(`^([2-9]\n|[1-9][0-9])$`)

// A partWriter writes each call as parts.
type partWriter struct {
	w      io.Writer
	sum    uint32
	length uint64
	buffer []byte
}

// Write writes a backup. It writes the end only if content succeeds.
func Write(w io.Writer, mark string, content func(io.Writer) error) error {
	p := &partWriter{w: w, buffer: []byte(firstLine)}
	err := p.part([]byte(mark))
	if err != nil {
		return err
	}
	buffered := bufio.NewWriterSize(p, maxPart)
	err = content(buffered)
	if err == nil {
		err = buffered.Flush()
	}
	if err == nil {
		err = p.part(nil)
	}
	if err == nil {
		err = p.part(binary.BigEndian.AppendUint64(nil, p.length))
	}
	return err
}

func (p *partWriter) Write(b []byte) (n int, err error) {
	for n < len(b) {
		content := b[n:min(n+maxPart, len(b))]
		err = p.part(content)
		if err != nil {
			break
		}
		n += len(content)
	}
	p.length += uint64(n)
	return n, err
}

func (p *partWriter) part(content []byte) error {
	b := append(binary.BigEndian.AppendUint32(p.buffer, uint32(len(content))), content...)
	p.sum = crc32.Update(p.sum, castagnoli, b)
	b = binary.BigEndian.AppendUint32(b, p.sum)
	p.buffer = b[:0]
	_, err := p.w.Write(b)
	return err
}

// A Reader returns the output of Freeze. It returns io.EOF only if the backup is whole, and nothing follows it.
type Reader struct {
	Mark string

	r      io.Reader
	sum    uint32
	offset int    // in the file
	length uint64 // of the output so far
	buffer []byte
	rest   []byte // of the last part
	err    error
}

// NewReader reads the beginning of a backup.
func NewReader(from io.Reader) (*Reader, error) {
	r := &Reader{r: from, buffer: make([]byte, maxPart)}
	line := r.buffer[:len(firstLine)]
	n, err := io.ReadFull(from, line)
	switch text := string(line[:n]); {
	case err != nil && !isEnd(err):
		return nil, fmt.Errorf("read the backup: %w", err)
	case !strings.HasPrefix(text, Title):
		return nil, errors.New("this is not a backup of a disk machine; use the unchanged output of Backup")
	case err == nil && laterFormat.MatchString(text[len(Title):]):
		return nil, errors.New("a later release of Evensong has written the backup; update this program")
	case err == nil && text != firstLine:
		return nil, errors.New("the first line of the backup is damaged; transfer the file unchanged, " +
			"for example with curl --data-binary")
	}
	r.sum, r.offset = crc32.Checksum(line, castagnoli), n
	mark, err := r.part()
	if err != nil {
		return nil, err
	}
	r.Mark = string(mark)
	return r, nil
}

func isEnd(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) }

func (r *Reader) Read(b []byte) (int, error) {
	if len(r.rest) == 0 && r.err == nil {
		r.rest, r.err = r.part()
		r.length += uint64(len(r.rest))
		if len(r.rest) == 0 && r.err == nil {
			r.err = cmp.Or(r.checkEnd(), io.EOF)
		}
	}
	n := copy(b, r.rest)
	r.rest = r.rest[n:]
	return n, r.err
}

func (r *Reader) checkEnd() error {
	length, err := r.part()
	if err != nil {
		return err
	}
	if len(length) != 8 || binary.BigEndian.Uint64(length) != r.length {
		return r.damaged()
	}
	_, err = io.ReadFull(r.r, r.buffer[:1])
	switch {
	case err == nil:
		return fmt.Errorf("other bytes follow the backup, which ends after %d; use the unchanged output of Backup",
			r.offset)
	case !errors.Is(err, io.EOF):
		return fmt.Errorf("read the backup: %w", err)
	}
	return nil
}

// part returns the checked content of the next part. It is valid until the next call.
func (r *Reader) part() ([]byte, error) {
	var number [4]byte
	err := r.fill(number[:])
	if err != nil {
		return nil, err
	}
	length := binary.BigEndian.Uint32(number[:])
	if length > maxPart {
		return nil, r.damaged()
	}
	r.sum = crc32.Update(r.sum, castagnoli, number[:])
	content := r.buffer[:length]
	err = r.fill(content)
	if err == nil {
		err = r.fill(number[:])
	}
	if err != nil {
		return nil, err
	}
	r.sum = crc32.Update(r.sum, castagnoli, content)
	if r.sum != binary.BigEndian.Uint32(number[:]) {
		return nil, r.damaged()
	}
	return content, nil
}

func (r *Reader) fill(b []byte) error {
	n, err := io.ReadFull(r.r, b)
	r.offset += n
	switch {
	case isEnd(err): // not wrapped, because a store must not take it for the end
		return fmt.Errorf("the backup is truncated after %d bytes; send it again, or use another one", r.offset)
	case err != nil:
		return fmt.Errorf("read the backup: %w", err)
	}
	return nil
}

func (r *Reader) damaged() error {
	return fmt.Errorf("the backup is damaged before byte %d; use another one", r.offset)
}
