// SPDX-License-Identifier: Apache-2.0

package vsync_test

import (
	"io"
	"testing"
	"time"

	"evensong/internal/testing/testlong"
	"evensong/vsync"
)

func beforeLoad(f func()) func(*vsync.Replica) {
	return func(r *vsync.Replica) {
		load := r.Load
		r.Load = func(from io.Reader) error {
			f()
			return load(from)
		}
	}
}

// slowSnapshots lets the next transfer take about 8 s.
func (w *world) slowSnapshots() {
	for _, m := range w.members {
		m.state.Padding = make([]byte, 4<<20)
	}
	w.setBandwidth(10_000_000)
}

// longestSend sends n large updates with pauses.
func (w *world) longestSend(m *member, n int, pause time.Duration) (longest time.Duration) {
	for range n {
		begin := time.Now()
		w.mustLoad(m, 1)
		longest = max(longest, time.Since(begin))
		w.sleep(pause)
	}
	return longest
}

// A member needs 8 s for a step of its transfer, in which the updates fill almost half of its backlog. Another member
// leaves during that step, or while the first one catches up.
func TestLoadingMemberHoldsNoSenderBack(t *testing.T) {
	const step = 8 * time.Second
	for name, story := range map[string]func(w *world){
		"slow Load": func(w *world) {
			w.join("c", beforeApply(w.pause(100*time.Millisecond)), beforeLoad(w.pause(step)))
		},
		"large snapshot": func(w *world) {
			w.slowSnapshots()
			w.join("c", beforeApply(w.pause(100*time.Millisecond)))
		},
		"lost merge": func(w *world) {
			w.split("c")
			w.holder("c", beforeApply(w.pause(100*time.Millisecond)), beforeLoad(w.pause(step)))
			w.heal()
		},
		"suspension": func(w *world) {
			block, resume := w.blocker()
			c := w.holder("c", beforeApply(block), func(r *vsync.Replica) {
				replace := r.BeforeReplace
				r.BeforeReplace = func(winner vsync.Candidate) { w.pause(step)(); replace(winner) }
			})
			w.mustLoad(w.members[0], 2*perBudget)
			resume()
			w.until("the warning", func() bool { return c.warnings != nil })
		},
	} {
		for _, leaveAfter := range []time.Duration{time.Second, step + time.Second} {
			t.Run(name+"/"+leaveAfter.String(), func(t *testing.T) {
				testlong.Case(t, name == "large snapshot", "large data")
				inWorld(t, near, func(w *world) {
					a, b := w.holder("a", beforeApply(func() {})), w.holder("b", beforeApply(func() {}))
					w.mustLoad(a, 1)
					story(w)
					w.sleep(500 * time.Millisecond)
					time.AfterFunc(leaveAfter, b.Abort)
					longest := w.longestSend(a, perBudget, 2*step/(perBudget-4))
					t.Log("the longest Send takes", longest)
					if longest > 250*time.Millisecond {
						t.Errorf("PACED: a Send waits for %v", longest)
					}
					w.settle()
					if a.replaced > 0 || len(w.running()) != 2 {
						t.Errorf("SURVIVES: %d replacements, and %d members", a.replaced, len(w.running()))
					}
				})
			})
		}
	}
}

// A bulk load gets half of the backlog during Load. Then it shares the member's pace with the queued updates.
func TestLoadingMemberCatchesUp(t *testing.T) {
	inWorld(t, near, func(w *world) {
		const applyTime = 100 * time.Millisecond
		block, resume := w.blocker()
		a := w.holder("a", beforeApply(func() {}))
		b := w.join("b", beforeApply(w.pause(applyTime)), beforeLoad(block))
		w.sleep(time.Second)
		if longest := w.longestSend(a, perBudget/2, 0); longest > applyTime {
			t.Errorf("PACED: a Send waits for %v before half of the backlog", longest)
		}
		resume()
		if longest := w.longestSend(a, perBudget, 0); longest > 5*applyTime {
			t.Errorf("PACED: a Send waits for %v after Load", longest)
		}
		if b.Buffered() > perBudget/10 {
			t.Errorf("PACED: %d updates still wait", b.Buffered())
		}
		w.settle()
		w.checkComplete(b)
	})
}

// answerWith answers each large update with n others.
func (w *world) answerWith(m *member, n *int) func(*vsync.Replica) {
	return func(r *vsync.Replica) {
		apply := r.Apply
		r.Apply = func(u *vsync.Message) {
			isRow := len(u.Data) > bulkBytes && u.Sender != m.PrivateGroup()
			apply(u)
			if isRow {
				w.locked(func() { w.mustLoad(m, *n) })
			}
		}
	}
}

// The answers of a holder overflow the queue of a loading member, which alone fetches the state again.
func TestAnswersOverflowLoadingMember(t *testing.T) {
	for name, want := range map[string]error{"transfer": vsync.ErrBacklogFull, "Load": vsync.ErrStalled} {
		t.Run(name, func(t *testing.T) {
			testlong.Case(t, name == "transfer", "large data")
			inWorld(t, near, func(w *world) {
				block, resume := w.blocker()
				answers, quick := 0, beforeApply(func() {})
				a := w.holder("a", quick)
				b := w.add("b")
				w.run(b, quick, w.answerWith(b, &answers))
				w.until("the state", func() bool { return b.ready })
				if name == "transfer" {
					w.slowSnapshots()
				}
				c := w.join("c", quick, beforeLoad(block))
				w.sleep(time.Second)
				w.mustLoad(a, perBudget/2-1)
				w.sleep(time.Second)
				answers = perBudget * 2 / 3
				w.longestSend(a, 4, 2*time.Second)
				answers = 8
				w.mustLoad(a, 2)
				w.join("a", quick) // the answers also pass during a view change
				w.mustLoad(a, 8)
				resume()
				w.sleep(20 * time.Second)
				w.settle()
				w.checkComplete(a)
				w.checkComplete(b)
				w.wantError(c.warnings, want, "")
				if c.ended {
					t.Errorf("LIVE: the loading member ends with %v", c.err)
				}
			})
		})
	}
}

// A member answers its whole backlog after Load, and much faster than the other holder applies the answers.
func TestLoadingMemberAnswersItsBacklog(t *testing.T) {
	inWorld(t, near, func(w *world) {
		a, b := w.holder("a", beforeApply(w.pause(20*time.Millisecond))), w.add("b")
		w.run(b, beforeApply(func() {}), beforeLoad(w.pause(5*time.Second)), w.answerWith(b, new(8)))
		w.sleep(time.Second)
		w.mustLoad(a, perBudget/2)
		w.sleep(10 * time.Second)
		w.settle()
		w.checkComplete(a)
		if b.ended || b.count != perBudget/2*8 {
			t.Errorf("ANSWERS: %d answers, error %v", b.count, b.err)
		}
	})
}
