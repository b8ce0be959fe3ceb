// SPDX-License-Identifier: Apache-2.0

package machines_test

import (
	"cmp"
	"errors"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"evensong/daemon"
	"evensong/internal/testing/testlong"
	"evensong/replicated"
)

// A checkedTape has a deferred constraint: it applies the text "poison", but cannot commit it.
type checkedTape struct{ *tape }

func (p checkedTape) Commit(mark string) error {
	if slices.Contains(p.state().open, "poison") {
		return errors.New("constraint failed")
	}
	return p.tape.Commit(mark)
}

// beginChecked opens the members a, b and c, and waits for the outcomes.
func (s *studio) beginChecked(tapes []*tape) []*player {
	var players []*player
	var opening sync.WaitGroup
	for i, name := range []string{"a", "b", "c"} {
		p := &player{tape: tapes[i]}
		ctx, space := s.within(time.Minute), s.space()
		config := s.config(name, name)
		opening.Go(func() {
			p.DiskObject, p.err = replicated.OpenDiskMachine(ctx, space, s.machine, checkedTape{p.tape}, config)
		})
		players = append(players, p)
	}
	opening.Wait()
	time.Sleep(time.Second) // the entries of stopped members go in the background
	return players
}

var commitAdvice = regexp.MustCompile(`operations \d+ to \d+: .*constraint failed.*SkipOperation for (\d+)`)

// followCommitAdvice does only what the errors say, until the members run. It returns them, and the skipped indexes.
func (s *studio) followCommitAdvice(tapes []*tape) (players []*player, skipped []uint64) {
	var previous string
	for range 200 {
		players = s.beginChecked(tapes)
		if cmp.Or(players[0].err, players[1].err, players[2].err) == nil {
			return players, skipped
		}
		var texts []string
		for _, p := range players {
			s.wantError(p.err, "constraint failed", "each opening narrows this range")
			texts = append(texts, commitAdvice.FindString(p.err.Error()))
		}
		if len(slices.Compact(texts)) == 1 && texts[0] == previous {
			index, err := strconv.ParseUint(commitAdvice.FindStringSubmatch(previous)[1], 10, 64)
			s.must(err)
			s.must(s.operator.SkipOperation(s.Context(), s.machine, index))
			skipped = append(skipped, index)
		}
		previous = texts[0]
	}
	s.Fatalf("the members still stop after %d skips: %s", len(skipped), previous)
	return nil, nil
}

// poisonBacklog puts operations into the log while all stores wait in Commit. Then it lets the members stop.
func (s *studio) poisonBacklog(send func(*player)) []*tape {
	tapes := []*tape{{}, {}, {}}
	players := s.beginChecked(tapes)
	s.must(cmp.Or(players[0].err, players[1].err, players[2].err))
	block, release := s.hang()
	for _, p := range tapes {
		p.edit(func(t *tapeState) { t.onCommit = block })
	}
	send(players[0])
	release()
	for _, p := range players {
		<-p.Done()
		s.wantError(p.Err(), "operations ", "constraint failed", "SkipOperation")
	}
	return tapes
}

// The operations before the culprit exceed the skips that a log permits.
func TestDiskSkipsOnlyTheCulpritOfCommit(t *testing.T) {
	const total, culprit = 400, 333
	inStudio(t, daemon.Config{}, func(s *studio) {
		s.logBytes = 1 << 20
		tapes := s.poisonBacklog(func(a *player) {
			for i := 1; i <= total; i++ {
				text := map[bool]string{true: "poison", false: "good"}[i == culprit]
				_, err := a.Do(s.within(5*time.Millisecond), row{text})
				s.wantError(err, "deadline")
			}
		})
		players, skipped := s.followCommitAdvice(tapes)
		if !slices.Equal(skipped, []uint64{culprit}) {
			s.Errorf("skipped %v, want only %d", skipped, culprit)
		}
		s.write(players[0], 1)
		s.wantEqual(total, players...)
	})
}

// Concurrent operations share an entry, which no transaction divides. So the skips proceed from its first operation.
func TestDiskSkipsThroughBatchOfCommit(t *testing.T) {
	testlong.Test(t, "large data")
	inStudio(t, daemon.Config{}, func(s *studio) {
		var sent atomic.Int64 // the other calls time out in the queue
		s.logBytes = 1 << 20
		tapes := s.poisonBacklog(func(a *player) {
			var calls sync.WaitGroup
			ctx := s.within(time.Second)
			for range 50 {
				calls.Go(func() {
					_, err := a.Do(ctx, row{"poison"})
					if errors.Is(err, replicated.ErrUnknown) {
						sent.Add(1)
					}
				})
			}
			calls.Wait()
		})
		players, skipped := s.followCommitAdvice(tapes)
		if int64(len(skipped)) != sent.Load() {
			s.Errorf("skipped %v, want %d operations", skipped, sent.Load())
		}
		s.write(players[0], 1)
		s.wantEqual(1, players...)
	})
}
