// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/replicated"
)

// A wish fits into the reserve of full data, also with the longest name of an election.
func TestHandOverInFullData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		d := newService(t, "").startWith("a", "a", func(c *Config) { c.DataLimit = 1 << 20 })
		s := must(d.Open(ctx, "shop"))
		filler := must(replicated.OpenMap[string](ctx, s, "filler"))
		for key, size := 0, 1<<18; size > 0; key++ {
			if filler.Put(ctx, fmt.Sprint(key), strings.Repeat("x", size)) != nil {
				size /= 2
			}
		}
		name := strings.Repeat("e", 250)
		for _, program := range []string{"p", "q", "r"} {
			own := must(d.Open(ctx, "shop", replicated.WithName(program)))
			go func() {
				_ = own.Lead(ctx, name, func(ctx context.Context, _ replicated.Token) error {
					<-ctx.Done()
					return nil
				})
			}()
			time.Sleep(defaultLease)
		}
		err := s.HandOver(ctx, name, "r")
		if err != nil || must(s.Leader(ctx, name)).Name != "r" {
			t.Error("r does not lead: ", err)
		}
	})
}
