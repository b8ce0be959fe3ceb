// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"evensong/replicated"
)

func TestElectionsAndNonVoters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, "ab") // of two names, only the first votes
		s.add("a", 1, 1)
		h := must(s.members["a"].AdminHandler(testToken))
		wantAnswer(t, h, testToken, "GET /v1/members", 200, `"non_voters":["b"]`)

		ctx, resign := context.WithCancel(t.Context())
		for range 3 {
			space := must(s.members["a"].Open(t.Context(), "shop"))
			go func() {
				_ = space.Lead(ctx, "boss", func(ctx context.Context, _ replicated.Token) error {
					<-ctx.Done()
					return nil
				})
			}()
		}
		time.Sleep(5 * time.Second)
		for _, line := range []string{"elections 1", "election_waiters 2", "locks_held 0", "lock_waiters 0"} {
			wantAnswer(t, h, testToken, "GET /metrics", 200, "\nevensong_data_"+line+"\n")
		}
		resign()
		time.Sleep(time.Second)
		wantAnswer(t, h, testToken, "GET /metrics", 200, "\nevensong_data_elections 0\n")
	})
}
