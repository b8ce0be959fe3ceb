// SPDX-License-Identifier: Apache-2.0

package conformance

import (
	"encoding/hex"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
)

// A Capture is a conversation between real clients and a Spread daemon. Its records are in the order of time, except
// for deliveries to different connections.
type Capture struct {
	Name    string
	Records []Record
}

// A Record is one unit of a capture.
type Record struct {
	Seq                   int
	Connection, Dir, Kind string
	Bytes                 hexBytes `json:"hex"`
	Decoded               struct {
		ByteOrder     string   `json:"byte_order"`
		HintByteOrder string   `json:"hint_byte_order"`
		TypeBits      []string `json:"type_bits"`
		Type, Sender  string
		Groups        []string
		MessType      int16    `json:"mess_type"`
		DataLen       int32    `json:"data_len"`
		Data          hexBytes `json:"data_hex"`
		Membership    *struct {
			GID   [3]uint32
			Sets  [][]string `json:"vs_sets"`
			Local *int       `json:"local_vs_index"`
		}
		Transition   *struct{ GID [3]uint32 }
		Flags        byte
		Name         string
		PrivateGroup string `json:"private_group"`
		Code         int
	}
}

type hexBytes []byte

func (b *hexBytes) UnmarshalText(text []byte) (err error) {
	*b, err = hex.AppendDecode(nil, text)
	return err
}

// Captures reads the 26 files of testdata/vectors in the order of their numbers. root is the path of the repository.
func Captures(t testing.TB, root string) []Capture {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(root, "testdata", "vectors", "*.json"))
	if err != nil || len(files) < 26 {
		t.Fatalf("found %d captures, want 26 (%v)", len(files), err)
	}
	all := make([]Capture, len(files))
	for i, file := range files {
		text, err := os.ReadFile(file)
		if err == nil {
			err = json.Unmarshal(text, &all[i])
		}
		if err != nil {
			t.Fatalf("%s: %v", file, err)
		}
	}
	return all
}
