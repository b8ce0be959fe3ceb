// SPDX-License-Identifier: Apache-2.0

package packet

import (
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"
)

// withQuorums makes a Join timed. Its rows have Quorums of all forms.
func withQuorums(rnd *rand.Rand, j *Join) *Join {
	j.Poor = MakeBits(j.Count())
	j.IsTimed = true
	j.Timing = Timing{Stalled: true, Slow: true, Sent: Stamp(rnd.Uint32()), Longest: time.Second, Late: j.Listed}
	j.Timing.Chosen = true
	j.Timing.Next = time.Millisecond
	for range BriefEchoes {
		j.Timing.Echoes = append(j.Timing.Echoes, Echo{uint8(rnd.IntN(j.Count())), Stamp(rnd.Uint32())})
	}
	for i := range j.Procs {
		q := &j.Procs[i].Quorum
		switch i % 4 {
		case 0, 3:
			q.Standing = Standing{QuorumKind(rnd.IntN(int(quorumEnd))), rnd.Uint64()}
			q.Version = ListVersion{rnd.Uint64(), rnd.Uint64(), rnd.Uint64()}
			q.Count = uint8(rnd.IntN(8))
			q.Voters = MakeBits(j.Count())
			q.Voters.Set(rnd.IntN(j.Count()))
		case 1:
			*q = j.Procs[i-1].Quorum
		}
	}
	return j
}

func TestQuorums(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 1))
	var got Join // as in a daemon, it has the last packet
	for _, n := range []int{2, 9, 20} {
		joins := []*Join{withQuorums(rnd, randomJoin(rnd, n)), randomJoin(rnd, n), withQuorums(rnd, briefJoin(rnd, n))}
		for _, j := range joins {
			b := AppendJoin(nil, j)
			err := ReadJoin(b, &got)
			if err != nil || got.IsTimed != j.IsTimed || !reflect.DeepEqual(got.Procs, j.Procs) {
				t.Fatalf("%d procs: %v: got %+v, want %+v", n, err, got, j)
			}
			refusesPrefixes(t, ParseJoin, b)
		}
	}
}

func TestBriefTimedJoinFits(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 1))
	j := withQuorums(rnd, briefJoin(rnd, 128))
	j.Facts = nil
	j.Procs[0].ID.Name = strings.Repeat("n", 19)
	if size := HeaderSize + len(AppendJoin(nil, j)); size > BaseDatagram {
		t.Errorf("a brief Join of 128 daemons has %d bytes", size)
	}
}
