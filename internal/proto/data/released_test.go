// SPDX-License-Identifier: Apache-2.0

package data

import (
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"testing"

	"evensong/internal/proto/update"
)

// A releasedLog is a sequence of updates that a test of a release has applied to a new state.
type releasedLog struct {
	Test    string
	Epoch   update.Epoch
	Updates [][]byte // nil: Skip
	Rules   uint64   // of the last state
	Digest  string   // what replay returns in the release

	// Only the logs of 0.5.0 have these fields.
	SpaceLimit int  // the test's limit of a space
	HasBounds  bool // the digest includes the bound of read leases after each update
}

// replay returns a digest of all answers and changes, and of the last snapshot.
func (l *releasedLog) replay() (digest string, rules uint64) {
	s, h := New(l.Epoch), sha256.New()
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
	return fmt.Sprintf("%.8x", h.Sum(nil)), s.Rules()
}

// Rules 1 to 5 are frozen: the same log gives the same answers and the same snapshot as in releases 0.4.0 and 0.5.0.
// Never change the files. A difference means that the change needs a new version of the rules.
func TestRulesAsReleased(t *testing.T) {
	for _, commit := range []string{"5ccaf3e3", "139d1700"} {
		t.Run(commit, func(t *testing.T) { replayReleased(t, "testdata/"+commit+".json.gz") })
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
		digest, rules := l.replay()
		if digest != l.Digest || rules != l.Rules {
			t.Errorf("FROZEN: log %d, of %s, has rules %d and the digest %s, want %d and %s",
				i, l.Test, rules, digest, l.Rules, l.Digest)
		}
	}
}
