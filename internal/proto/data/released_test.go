// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"evensong/internal/proto/update"
	"evensong/internal/testing/testlong"
)

// A releasedLog is a sequence of updates that a release has applied.
type releasedLog struct {
	Test    string
	Epoch   update.Epoch // of a new state
	Start   []byte       // a snapshot, in place of a new state
	Updates [][]byte     // nil: Skip
	Rules   uint64       // of the last state
	Digest  string       // what replay returns in the release

	ExcessHistory int // of the last state, if not zero. A log that reaches this budget would be too large

	// Only logs with rules 5 or later have these fields.
	SpaceLimit int  // the test's limit of a space
	HasBounds  bool // the digest includes the bound of read leases after each update
}

// replay returns a digest of all answers and changes, and of the last snapshot.
func (l *releasedLog) replay() (digest string, s *State, err error) {
	s, h := New(l.Epoch), sha256.New()
	if l.Start != nil {
		s, err = Restore([][]byte{l.Start}, nil)
		if err != nil {
			return "", nil, err
		}
	}
	s.spaceLimit = cmp.Or(l.SpaceLimit, s.spaceLimit)
	for _, update := range l.Updates {
		if update == nil {
			s.Skip()
			continue
		}
		a := s.Apply(update)
		fmt.Fprintln(h, uint8(a.Answer.Outcome), a.Answer.Version, s.Sum(), s.Bytes())
		if l.HasBounds {
			fmt.Fprintln(h, s.readBound.Length, s.readBound.Longest, uint64(s.readBound.Since))
		}
		for _, c := range a.Changes {
			fmt.Fprintf(h, "%q %q %q %q %d\n", c.Space, c.Object, c.Key, c.Value, c.Version)
		}
	}
	for _, piece := range s.Snapshot() {
		h.Write(piece)
	}
	return fmt.Sprintf("%.8x", h.Sum(nil)), s, nil
}

// check replays the log. The digest shows that the last snapshot is the release's, so check reads that, too.
func (l *releasedLog) check() error {
	digest, s, err := l.replay()
	if err != nil {
		return err
	}
	if digest != l.Digest || s.Rules() != l.Rules {
		return fmt.Errorf("rules %d and the digest %s, want %d and %s", s.Rules(), digest, l.Rules, l.Digest)
	}
	if l.ExcessHistory != 0 && s.ExcessHistory() != l.ExcessHistory {
		return fmt.Errorf("the history has an excess of %d bytes, want %d", s.ExcessHistory(), l.ExcessHistory)
	}
	read, err := Restore(s.Snapshot(), nil)
	if err != nil {
		return err
	}
	if !bytes.Equal(snapshotOf(read), snapshotOf(s)) || ReadBoundOf(s.Snapshot()) != s.readBound {
		return errors.New("the snapshot gives another state")
	}
	return read.CheckInvariants()
}

// Rules 1 to 6 are frozen: the same log gives the same answers and the same snapshot as in the release that names the
// file. Never change the files. A difference means that the change needs a new version of the rules.
//
// The files "*-edges" have logs for the differences between the rules: see replay.go.
func TestRulesAsReleased(t *testing.T) {
	paths, err := filepath.Glob("testdata/*.json.gz")
	if err != nil || len(paths) == 0 {
		t.Fatalf("no recordings: %v", err)
	}
	for _, path := range testlong.Cases(t, 5, paths) {
		t.Run(strings.TrimSuffix(filepath.Base(path), ".json.gz"), func(t *testing.T) { replayReleased(t, path) })
	}
}

func replayReleased(t *testing.T, path string) {
	file, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	text, err := gzip.NewReader(file)
	if err != nil {
		t.Fatal(err)
	}
	var logs []releasedLog
	err = json.NewDecoder(text).Decode(&logs)
	if err != nil || len(logs) == 0 {
		t.Fatalf("%d logs: %v", len(logs), err)
	}
	for i, l := range logs {
		err := l.check()
		if err != nil {
			t.Errorf("FROZEN: log %d, of %s: %v", i, l.Test, err)
		}
	}
}
