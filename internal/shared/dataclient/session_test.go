// SPDX-License-Identifier: Apache-2.0

package dataclient

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
	"evensong/internal/proto/datajson"
)

// silentConn takes requests, and never answers.
type silentConn struct{ Conn }

func (silentConn) Multicast(context.Context, client.Service, int16, []byte, ...string) error {
	return nil
}

func (silentConn) Next(ctx context.Context) (client.Event, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// The wait for an answer allows for the bytes of the open requests.
func TestPatienceGrowsWithSize(t *testing.T) {
	for size, want := range map[int]time.Duration{100: 15 * time.Second, 1_000_000: 18 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			r, err := datajson.ParseRequest([]byte(`{"do":"put","map":"m","key":"k","value":"` + strings.Repeat("x", size) + `"}`))
			if err != nil {
				t.Fatal(err)
			}
			s := &Session{conn: silentConn{}}
			began := time.Now()
			_, err = s.Ask(t.Context(), r)
			if took := time.Since(began); err == nil || took != want {
				t.Errorf("Ask with %d bytes: %v after %v, want %v", size, err, took, want)
			}
			began = time.Now()
			err = s.AskAll(t.Context(), slices.Values([]datajson.Request{r}), nil)
			if took := time.Since(began); err == nil || took != want {
				t.Errorf("AskAll with %d bytes: %v after %v, want %v", size, err, took, want)
			}
		})
	}
}
