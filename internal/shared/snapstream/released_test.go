// SPDX-License-Identifier: Apache-2.0

package snapstream

import (
	"bufio"
	"bytes"
	"io"
	"strings"
	"testing"

	"evensong/internal/testing/testrelease"
)

// The request and the refusal are frozen, because programs of different releases exchange snapshots.
func TestRequestAsReleased(t *testing.T) {
	secret := [secretBytes]byte{1, 15: 2}
	request := testrelease.Frozen(t, testrelease.WithTCP, "request", appendRequest(nil, &secret, 7))
	least, err := readRequest(bytes.NewReader(request), &secret)
	if err != nil || least != 7 {
		t.Errorf("FROZEN: the request is for index %d: %v", least, err)
	}
	refusal := testrelease.Frozen(t, testrelease.WithTCP, "refusal", appendAnswer(nil, false, "busy"))
	_, err = readAnswer(bytes.NewReader(refusal))
	if err == nil || !strings.Contains(err.Error(), "busy") {
		t.Errorf("FROZEN: the refusal gives %v", err)
	}
}

// The mark, the chunks and their acknowledgments are frozen.
func TestSnapshotAsReleased(t *testing.T) {
	if maxChunkBytes != 256<<10 {
		t.Errorf("FROZEN: a chunk has up to %d bytes, but the previous release sends and accepts 256 KiB", maxChunkBytes)
	}
	inPair(t, func(t *testing.T, p *pair) {
		p.write = func(w io.Writer) error {
			_, err := io.WriteString(w, "rows")
			return err
		}
		conn, dog, err := p.receiver.connect(t.Context(), p.donor.Peer, func() bool { return true })
		if err != nil {
			t.Fatal(err)
		}
		defer dog.close()
		_, err = conn.Write(appendRequest(nil, &p.donor.Secret, 7))
		if err != nil {
			t.Fatal(err)
		}
		sent, _ := io.ReadAll(conn) // the donor gives up, because no acknowledgment arrives

		var acks bytes.Buffer
		released := testrelease.Frozen(t, testrelease.WithTCP, "mark and snapshot", sent)
		s := &Snapshot{dog: dog, in: bufio.NewReader(bytes.NewReader(released)), acks: &acks}
		s.Mark, _ = readAnswer(s.in)
		rows, err := io.ReadAll(s)
		if err != nil || s.Mark != "mark" || string(rows) != "rows" {
			t.Errorf("FROZEN: the snapshot at %q is %q: %v", s.Mark, rows, err)
		}
		testrelease.Frozen(t, testrelease.WithTCP, "acknowledgments", acks.Bytes())
	})
}
