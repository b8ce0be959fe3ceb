// SPDX-License-Identifier: Apache-2.0

package backlog

import (
	"bufio"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"strings"

	"evensong/internal/proto/binfmt"
	"evensong/internal/proto/update"
)

// A step has this form in a file. The checksum covers all bytes after it.
//
//	checksum 4 · length of the entry 4 · operations 4 · version 4 · index 8 · chain 8 · updates 8 · term 8 · entry
const headerBytes = 48

const (
	filePrefix  = ".evensong-backlog-"
	bufferBytes = 64 << 10
)

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	errDamaged = errors.New("the file is damaged; check the disk")
)

// A spool is a temporary file of steps.
type spool struct {
	file       *os.File
	first, end int64 // offsets of the unread steps
}

func newSpool(dir string) (*spool, error) {
	file, err := os.CreateTemp(dir, filePrefix)
	if err != nil {
		return nil, err
	}
	_ = os.Remove(file.Name()) // Windows refuses, so close and removeLeftovers try again
	return &spool{file: file}, nil
}

// removeLeftovers removes the files of killed programs. That harms no running program on any system.
func removeLeftovers(dir string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), filePrefix) {
			_ = os.Remove(filepath.Join(dir, e.Name()))
		}
	}
}

func (s *spool) close() {
	_ = s.file.Close()
	_ = os.Remove(s.file.Name())
}

func (s *spool) unread() int64 { return s.end - s.first }

// write appends all steps, or none after an error.
func (s *spool) write(steps []Step) error {
	w := bufio.NewWriter(io.NewOffsetWriter(s.file, s.end))
	end := s.end
	for i := range steps {
		header := headerOf(&steps[i])
		_, _ = w.Write(header[:]) // Flush returns the error
		_, _ = w.Write(steps[i].Entry)
		end += int64(steps[i].size())
	}
	err := w.Flush()
	if err == nil {
		s.end = end
	}
	return err
}

func headerOf(s *Step) (header [headerBytes]byte) {
	b := header[:4]
	for _, n := range []int{len(s.Entry), s.Operations, s.Version} {
		b = binary.BigEndian.AppendUint32(b, uint32(n))
	}
	for _, n := range []uint64{s.Index, s.Chain, s.Updates, s.Term} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	binary.BigEndian.PutUint32(b, crc32.Update(crc32.Checksum(b[4:], castagnoli), castagnoli, s.Entry))
	return header
}

// read passes the oldest steps to keep, until they have so many bytes. It empties the file after the last one.
func (s *spool) read(bytes int64, keep func(Step)) error {
	if s.unread() == 0 {
		return nil
	}
	r := bufio.NewReaderSize(io.NewSectionReader(s.file, s.first, s.unread()), bufferBytes)
	for end := min(s.first+bytes, s.end); s.first < end; {
		step, err := readStep(r)
		if err != nil {
			return err
		}
		keep(step)
		s.first += int64(step.size())
	}
	if s.unread() > 0 {
		return nil
	}
	s.first, s.end = 0, 0
	return s.file.Truncate(0)
}

func readStep(r io.Reader) (s Step, err error) {
	var header [headerBytes]byte
	_, err = io.ReadFull(r, header[:])
	if err != nil {
		return s, err
	}
	fields := binfmt.Reader{Rest: header[4:]}
	length := fields.Uint32()
	if length > update.MaxLogValue {
		return s, errDamaged
	}
	s.Operations = int(fields.Uint32())
	s.Version = int(fields.Uint32())
	s.Index = fields.Uint64()
	s.Chain = fields.Uint64()
	s.Updates = fields.Uint64()
	s.Term = fields.Uint64()
	if length > 0 {
		s.Entry = make([]byte, length)
		_, err = io.ReadFull(r, s.Entry)
	}
	if err == nil && headerOf(&s) != header {
		err = errDamaged
	}
	return s, err
}
