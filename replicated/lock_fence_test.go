// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
	"evensong/internal/testing/testwire"
)

// A row is the data that a lock guards. It refuses writes with lower tokens than its own.
type row struct {
	token  Token
	writer int // number of the holder that has written it: 1 is the first holder
}

func (r *row) write(token Token, writer int) bool {
	if token < r.token {
		return false
	}
	r.token, r.writer = token, writer
	return true
}

// A race has the observations of a run of TestFence.
type race struct {
	t *testing.T
	c *cluster

	mu      sync.Mutex // guards the rest
	r       *rand.Rand
	row     row
	holders int             // so many functions have begun
	current context.Context // of the newest one
	refused int
}

func (x *race) goesOn() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.holders < 500
}

// hold is a function of Lock. Some programs are paused at the worst moment: after they have looked at their context,
// and before they write.
func (x *race) hold(ctx context.Context, w *testwire.Cable, token Token) error {
	defer w.Plug()
	x.mu.Lock()
	if x.current != nil && x.current.Err() == nil {
		x.t.Errorf("DATA-8: holder %d begins before the one before has lost the lock", x.holders+1)
	}
	x.holders++
	x.current = ctx
	me := x.holders
	pause := time.Duration(x.r.IntN(20)) * time.Millisecond
	if x.r.IntN(10) == 0 {
		pause = time.Duration(x.r.IntN(8000)) * time.Millisecond
		w.Pull()
	}
	x.mu.Unlock()
	time.Sleep(pause)
	late := ctx.Err() != nil
	x.mu.Lock()
	defer x.mu.Unlock()
	before := x.row.writer
	switch accepted := x.row.write(token, me); {
	case accepted && me < before:
		x.t.Errorf("DATA-9: holder %d has overwritten what holder %d wrote", me, before)
	case !accepted && !late:
		x.t.Errorf("holder %d was refused, though it has the lock", me)
	case !accepted:
		x.refused++
	}
	return ctx.Err()
}

// A database row that checks tokens accepts no stale write, though programs are cut off and paused while they hold the
// lock.
func TestFence(t *testing.T) {
	testlong.Test(t, "a long simulation")
	done, refused := 0, 0
	for seed := range testseed.Of(t, 1, 10) {
		synctest.Test(t, func(t *testing.T) {
			x := &race{t: t, r: rand.New(rand.NewPCG(seed, 0)), c: newCluster(t, 3)}
			ended := make(chan bool)
			for i := range 5 {
				w := &testwire.Cable{To: x.c.Dial}
				s := x.c.openAt(string(rune('a'+i%3)), WithClient(client.WithDialFunc(w.Dial)))
				go func() {
					for x.goesOn() {
						if err := s.Lock(t.Context(), "row", func(ctx context.Context, token Token) error {
							return x.hold(ctx, w, token)
						}); err != nil && !errors.Is(err, ErrLost) {
							t.Error(err)
						}
					}
					s.Close()
					ended <- true
				}()
			}
			for range 5 {
				<-ended
			}
			done += x.holders
			refused += x.refused
		})
	}
	t.Logf("%d hand-overs, %d writes refused", done, refused)
	if testseed.Several() && refused < done/200 {
		t.Errorf("only %d of %d writes were stale", refused, done)
	}
}
