// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
	"unicode/utf8"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/datajson"
	"evensong/internal/shared/textfile"
)

// A backup is text. The first line has the format, each further one an entry (datajson.Line), and the last one a
// checksum of all lines above it:
//
//	{"format":"evensong data 1","space":"main","position":812,"time":"2026-12-23T19:40:00Z"}
//	{"map":"limits","key":"eu","value":{"PerSecond":100}}
//	{"entries":1,"sha256":"..."}
//
// A space with times to live or with etcd's keys has format 2. So has a file of all spaces, with their state machines.
// Its first line names no space, and a line begins each space:
//
//	{"format":"evensong data 2","time":"2026-12-23T19:40:00Z"}
//	{"space":"main","position":812}
//
// A file with etcd's users and roles has format 3: see users_file.go.

const (
	formatKind  = "evensong data "
	formatOne   = formatKind + "1"
	formatTwo   = formatKind + "2"
	formatThree = formatKind + "3"
	// newestFormat is the newest format of the lines that a daemon writes.
	newestFormat = 2
	// maxLine is enough for the largest entry in any encoding.
	maxLine = 32 << 20
)

type header struct {
	Format   string    `json:"format"`
	Space    string    `json:"space"`
	Position uint64    `json:"position"`
	Time     time.Time `json:"time"`
}

// headerAll is the header of a file of all spaces.
type headerAll struct {
	Format string    `json:"format"`
	Time   time.Time `json:"time"`
}

type section struct {
	Space    string `json:"space"`
	Position uint64 `json:"position"`
}

type end struct {
	Entries int    `json:"entries"`
	Sum     string `json:"sha256"`
}

// backup is the content of a file.
type backup struct {
	format  string
	all     bool // it is a file of all spaces
	chosen  bool // the user wants only one of them
	cut     bool // it is edited, and lacks the line with the checksum
	spaces  []*space
	named   map[string]bool // of spaces
	entries int             // lines with an entry

	spool    *spool // of all spaces
	progress *Progress
}

// newBackup returns an empty backup. Close its spool after the import.
func newBackup(o *ImportOptions) *backup {
	s := &spool{limit: cmp.Or(o.spoolBytes, spoolBytes)}
	return &backup{named: map[string]bool{}, spool: s, progress: o.Progress}
}

// read reads a whole backup, and checks it. An edited one may lack its last line, or have a wrong one.
func (b *backup) read(ctx context.Context, r io.Reader, edited bool) error {
	text := textfile.NewReader(bufio.NewReaderSize(b.progress.Reader(r), 64<<10))
	err := b.readLines(ctx, bufio.NewReaderSize(text, 64<<10), edited)
	if errors.Is(err, errChecksum) && text.IsUTF16() {
		return advice.Errorf("%w. It is in UTF-16, and PowerShell's > can change characters; %s",
			err, advice.ExportToFile)
	}
	if err != nil {
		return err
	}
	for _, s := range b.spaces {
		err = cmp.Or(s.finish(), s.users.check())
		if err == nil {
			err = s.check(ctx)
		}
		if err != nil {
			return err
		}
		s.machines, s.stored = s.stored.assemble(), nil
		for _, m := range s.machines {
			if m.damage != nil {
				return advice.Errorf("the state machine %q of the space %q is damaged: %w", m.name, s.name, m.damage)
			}
		}
	}
	return nil
}

func (b *backup) readLines(ctx context.Context, in *bufio.Reader, edited bool) (err error) {
	sum := sha256.New()
	var line []byte
	b.cut = true
	for n := 1; ; n++ {
		line, err = readLine(in, line[:0])
		isEnd := false
		switch {
		case ctx.Err() != nil:
			return errInterrupted
		case errors.Is(err, io.EOF) && b.format == "":
			return errors.New("the file is empty")
		case errors.Is(err, io.EOF) && (edited || !b.cut):
			return nil
		case errors.Is(err, io.EOF):
			return advice.Errorf("the file is truncated: the last line is missing; if you have cut it, add %s",
				advice.Edited)
		case err != nil:
			return advice.Errorf("line %d: %w", n, err)
		case len(bytes.TrimSpace(line)) == 0:
			continue // editors add blank lines, so the checksum leaves them out
		case !b.cut && !edited:
			return advice.Errorf("line %d: unexpected data after the last line; if you have added it, add %s",
				n, advice.Edited)
		case b.format == "":
			err = b.begin(line, n)
		default:
			isEnd, err = b.add(line, n)
			if err != nil && !edited && line[len(line)-1] != '\n' {
				err = fmt.Errorf("the file is truncated: line %d is not complete", n)
			} else if err != nil {
				err = advice.Errorf("line %d: %w", n, err)
			}
		}
		switch {
		case isEnd && edited: // appended entries may follow
			b.cut = false
			_, err = parseEnd(line, n)
		case isEnd:
			b.cut = false
			err = b.finish(line, n, hex.EncodeToString(sum.Sum(nil)))
		}
		if err != nil {
			return err
		}
		sum.Write(line)
	}
}

// lineKind has the fields that tell the other lines from an entry. Their order in a line means nothing.
type lineKind struct {
	Entries, Space, Auth, User, Role json.RawMessage
	Map, Counter, Machine            json.RawMessage
}

func kindOfLine(line []byte) (k lineKind) {
	err := json.Unmarshal(line, &k)
	if err != nil && bytes.HasPrefix(line, []byte(`{"entries":`)) { // the last line is not complete
		return lineKind{Entries: line}
	}
	if k.Map != nil || k.Counter != nil || k.Machine != nil { // an entry with a wrong field
		return lineKind{}
	}
	return k
}

// add reads the line n, which is not the first one. It only recognizes the last line.
func (b *backup) add(line []byte, n int) (isEnd bool, err error) {
	l, err := datajson.ParseLine(line)
	var kind lineKind
	if err != nil {
		kind = kindOfLine(line)
	}
	isOfUsers := kind.Auth != nil || kind.User != nil || kind.Role != nil
	switch {
	case kind.Entries != nil:
		return true, nil
	case kind.Space != nil && b.all:
		return false, b.addSpace(line)
	case err != nil && !isOfUsers:
		return false, err
	case len(b.spaces) == 0:
		return false, errors.New("no line before this entry names its space")
	case l.Machine && !b.all:
		return false, errors.New("only an export of all spaces has state machines")
	}
	b.entries++
	s := b.spaces[len(b.spaces)-1]
	if isOfUsers {
		return false, s.addUsers(line, kind)
	}
	return false, s.add(&l, n)
}

func (b *backup) addSpace(line []byte) error {
	var s section
	err := json.Unmarshal(line, &s)
	if err == nil {
		_, err = datajson.ParseRequest((&datajson.Request{Do: datajson.DoExport, Space: s.Space}).Encode())
	}
	switch {
	case err != nil:
		return err
	case s.Space == "":
		return errors.New("the space has no name")
	case b.named[s.Space]:
		return fmt.Errorf("duplicate space %q", s.Space)
	}
	if len(b.spaces) > 0 {
		err = b.spaces[len(b.spaces)-1].finish()
	}
	b.newSpace(s.Space)
	b.named[s.Space] = true
	return err
}

// readLine appends the next line with its newline. The last line of an edited file may have none. It drops the
// carriage return that a transfer in text mode adds.
func readLine(r *bufio.Reader, b []byte) ([]byte, error) {
	for {
		part, err := r.ReadSlice('\n')
		b = append(b, part...)
		switch {
		case len(b) > maxLine:
			return b, fmt.Errorf("the line is longer than %d bytes", maxLine)
		case err == io.EOF && len(b) > 0:
			return b, nil
		case bytes.HasSuffix(b, []byte("\r\n")):
			return append(b[:len(b)-2], '\n'), nil
		case !errors.Is(err, bufio.ErrBufferFull):
			return b, err
		}
	}
}

// begin reads the first line that is not blank, which has the number n.
func (b *backup) begin(line []byte, n int) error {
	var h struct{ Format, Space string } // the other fields are for people
	err := json.Unmarshal(line, &h)
	switch {
	case err != nil || !strings.HasPrefix(h.Format, formatKind):
		return advice.Errorf(`the file is not from %s%s. Line %d lacks "format"; `+
			"unpack a compressed file or an archive first, as with gunzip", advice.AnExport, advice.NoSnapshot, n)
	case !utf8.Valid(line) && strings.ContainsRune(h.Space, utf8.RuneError):
		return fmt.Errorf("line %d is not UTF-8; %s", n, textfile.SaveAsUTF8)
	}
	b.format = h.Format
	switch {
	case h.Format != formatOne && h.Format != formatTwo && h.Format != formatThree:
		return fmt.Errorf("its format is %q, but this release reads up to %q; "+
			"use the release that wrote it, or a later one", h.Format, formatThree)
	case h.Format != formatOne && h.Space == "":
		b.all = true
	default:
		b.newSpace(h.Space)
	}
	return nil
}

var errChecksum = advice.Errorf("the file is damaged: its checksum is wrong; if you have edited it, add %s",
	advice.Edited)

// parseEnd reads the last line, which has the number n.
func parseEnd(line []byte, n int) (e end, err error) {
	err = json.Unmarshal(line, &e)
	switch {
	case err == nil:
		return e, nil
	case !bytes.Contains(line, []byte("}")):
		return e, errors.New("the file is truncated: the last line is not complete")
	}
	return e, fmt.Errorf("line %d: %w", n, err)
}

// finish checks the last line.
func (b *backup) finish(line []byte, n int, sum string) error {
	e, err := parseEnd(line, n)
	if err == nil && (e.Entries != b.entries || e.Sum != sum) {
		return errChecksum
	}
	return err
}
