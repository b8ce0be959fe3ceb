// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// All elections of a program share one copy of the wishes, which ends with them. A wish wakes no other election.
func TestCostOfWishes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const elections = 20
		c := newCluster(t, 1)
		s := c.open(WithName("first"))
		ctx, stop := context.WithCancel(t.Context())
		work := func(ctx context.Context, _ Token) error {
			<-ctx.Done()
			return nil
		}
		wantCopies := func(want int) {
			t.Helper()
			time.Sleep(time.Second)
			s.mu.Lock()
			defer s.mu.Unlock()
			if len(s.objects) != want || s.needsSession() != (want > 0) {
				t.Errorf("%d copies and %d session users, want %d copies", len(s.objects), s.keepalive.users, want)
			}
		}
		for i := range elections {
			go func() { _ = s.Lead(ctx, fmt.Sprint(i), work) }()
		}
		wantCopies(elections + 1)
		another := c.open(WithName("second"))
		go func() { _ = another.Lead(ctx, "0", work) }()
		time.Sleep(time.Second)

		other, err := s.openOwnRoster(ctx, "lead:1")
		must(t, err)
		_, woken, _ := other.first()
		other.close()
		err = s.HandOver(ctx, "0", "second")
		if err != nil {
			t.Error(err)
		}
		select {
		case <-woken:
			t.Error("the wish has woken another election")
		default:
		}
		stop()
		wantCopies(0)
	})
}
