// SPDX-License-Identifier: Apache-2.0

package packet

import (
	"bytes"
	"cmp"
	"encoding/binary"
)

// QuorumKind says which quorum of the replicated data a ring has. A higher value takes precedence.
type QuorumKind uint8

const (
	// NoQuorum says that the ring has no quorum.
	NoQuorum QuorumKind = iota
	// QuorumAlone says that the only member is the only voter.
	QuorumAlone
	// QuorumOfOne says that the only voter is one of several members.
	QuorumOfOne
	// QuorumOfSeveral says that the ring has a quorum of several voters.
	QuorumOfSeveral

	quorumEnd
)

// Standing describes the working quorum in a daemon's ring. Of two daemons with one name, the one with the higher
// standing keeps it. The zero Standing is the lowest.
//
//	+0 kind 1 · ring sequence 8
type Standing struct {
	Kind QuorumKind
	Ring uint64 // sequence number of the ring; zero for NoQuorum and QuorumAlone
}

const standingBytes = 9

// Compare orders standings by their kind, and then by their ring.
func (s Standing) Compare(t Standing) int {
	return cmp.Or(cmp.Compare(s.Kind, t.Kind), cmp.Compare(s.Ring, t.Ring))
}

func appendStanding(b []byte, s Standing) []byte {
	return binary.LittleEndian.AppendUint64(append(b, byte(s.Kind)), s.Ring)
}

func (r *reader) standing() Standing {
	s := Standing{QuorumKind(r.u8()), r.u64()}
	r.bad = r.bad || s.Kind >= quorumEnd
	return s
}

// ListVersion says how recent a daemon's list of the data's voters is.
type ListVersion struct {
	Epoch uint64 // of the data; zero: the daemon has none
	Term  uint64 // sequence number of the last ring whose log the daemon has adopted
	Since uint64 // position of the list in the log
}

// Compare orders versions from the oldest to the newest.
func (v ListVersion) Compare(w ListVersion) int {
	return cmp.Or(cmp.Compare(v.Epoch, w.Epoch), cmp.Compare(v.Term, w.Term), cmp.Compare(v.Since, w.Since))
}

// Quorum is what a row says about the quorum of the replicated data. The members of a ring usually have
// equal ones, so a Join does not repeat the Quorum of the previous row.
//
//	+0 form 1: unknown, as in the previous row, or whole. Only a whole one has the other fields.
//	+1 standing 9 · epoch 8 · term 8 · since 8 · number of voters 1 · voters ⌈n/8⌉
type Quorum struct {
	Standing Standing
	Version  ListVersion
	Count    uint8 // of the voters, including those that the Join does not name
	Voters   Bits  // as indices into Join.Procs; nil: the Quorum is unknown
}

// QuorumBytes is the greatest length of a Quorum.
const QuorumBytes = 1 + standingBytes + 3*8 + 1 + MaxProcs/8

// The forms of a Quorum.
const (
	quorumUnknown = iota
	quorumRepeated
	quorumWhole
)

func (q *Quorum) equal(p *Quorum) bool {
	return q.Standing == p.Standing && q.Version == p.Version && q.Count == p.Count && bytes.Equal(q.Voters, p.Voters)
}

// appendQuorums appends the Quorum of each row.
func appendQuorums(b []byte, procs []ProcInfo) []byte {
	le := binary.LittleEndian
	for i := range procs {
		q := &procs[i].Quorum
		switch {
		case q.Voters == nil:
			b = append(b, quorumUnknown)
		case i > 0 && q.equal(&procs[i-1].Quorum):
			b = append(b, quorumRepeated)
		default:
			b = appendStanding(append(b, quorumWhole), q.Standing)
			b = le.AppendUint64(b, q.Version.Epoch)
			b = le.AppendUint64(b, q.Version.Term)
			b = le.AppendUint64(b, q.Version.Since)
			b = append(append(b, q.Count), q.Voters...)
		}
	}
	return b
}

// quorums reads the Quorum of each row of a Join that names n daemons.
func (r *reader) quorums(procs []ProcInfo, n int) {
	var previous Quorum
	for i := range procs {
		var q Quorum
		switch r.u8() {
		case quorumUnknown:
		case quorumRepeated:
			q = previous
			r.bad = r.bad || q.Voters == nil
		case quorumWhole:
			q = Quorum{r.standing(), ListVersion{r.u64(), r.u64(), r.u64()}, r.u8(), r.bytes((n + 7) / 8)}
			r.bad = r.bad || q.equal(&previous)
		default:
			r.bad = true
		}
		procs[i].Quorum = q
		previous = q
	}
}
