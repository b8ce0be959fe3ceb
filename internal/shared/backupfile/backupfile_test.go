// SPDX-License-Identifier: Apache-2.0

package backupfile

import (
	"bytes"
	"encoding/hex"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func encode(t testing.TB, mark string, content []byte) []byte {
	var file bytes.Buffer
	err := Write(&file, mark, func(w io.Writer) error {
		_, err := w.Write(content)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

func decode(from io.Reader) (mark string, content []byte, err error) {
	r, err := NewReader(from)
	if err != nil {
		return "", nil, err
	}
	content, err = io.ReadAll(r)
	return r.Mark, content, err
}

// Users keep their backups, so this form never changes.
func TestStoredForm(t *testing.T) {
	const parts = "000000046d61726b07015886" + "00000005737461746562b821a70000000036838f840000000800000000000000058522c1b5"
	got, _ := bytes.CutPrefix(encode(t, "mark", []byte("state")), []byte("evensong disk machine backup 1\n"))
	if hex.EncodeToString(got) != parts {
		t.Errorf("the parts are %x", got)
	}
}

func TestRoundTrip(t *testing.T) {
	for _, size := range []int{0, 1, maxPart - 1, maxPart, maxPart + 1, 3 * maxPart} {
		want := bytes.Repeat([]byte("abc"), size)[:size]
		mark, got, err := decode(iotest.DataErrReader(iotest.HalfReader(bytes.NewReader(encode(t, "mark", want)))))
		if err != nil || mark != "mark" || !bytes.Equal(got, want) {
			t.Errorf("%d bytes: got %q and %d bytes: %v", size, mark, len(got), err)
		}
	}
}

// No damaged byte reaches the store, and no error looks like the end.
func TestDamage(t *testing.T) {
	content := []byte("the state of the store")
	file := encode(t, "mark", content)
	spoiled := [][]byte{append(bytes.Clone(file), 0)}
	for i := range file {
		flipped := bytes.Clone(file)
		flipped[i] ^= 1 << (i % 8)
		spoiled = append(spoiled, flipped, file[:i])
	}
	for _, b := range spoiled {
		_, got, err := decode(bytes.NewReader(b))
		if err == nil || errors.Is(err, io.EOF) || !bytes.HasPrefix(content, got) {
			t.Errorf("%q gives %q and %v", b, got, err)
		}
	}
}

func TestErrorsAdvise(t *testing.T) {
	for file, want := range map[string]string{
		"SQLite format 3\x00": "use the unchanged output of Backup",
		Title + "2\n":         "update this program",
		firstLine:             "truncated after 31 bytes",
	} {
		_, _, err := decode(strings.NewReader(file))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q gives %v, want %q", file, err, want)
		}
	}
}

func TestFailedStoreLeavesNoBackup(t *testing.T) {
	var file bytes.Buffer
	err := Write(&file, "mark", func(io.Writer) error { return io.ErrShortWrite })
	_, _, unreadable := decode(&file)
	if !errors.Is(err, io.ErrShortWrite) || unreadable == nil {
		t.Errorf("Write returns %v, and the reader %v", err, unreadable)
	}
}

func FuzzReader(f *testing.F) {
	f.Add(encode(f, "mark", []byte("state")))
	f.Fuzz(func(t *testing.T, file []byte) {
		mark, content, err := decode(bytes.NewReader(file))
		if err != nil {
			return
		}
		again, same, err := decode(bytes.NewReader(encode(t, mark, content)))
		if err != nil || again != mark || !bytes.Equal(same, content) {
			t.Errorf("%q does not survive a round trip: %v", file, err)
		}
	})
}
