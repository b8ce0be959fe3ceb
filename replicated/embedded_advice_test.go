// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"net"
	"strings"
	"testing"

	"evensong/internal/shared/inproc"
	"evensong/internal/shared/shm"
)

// The refusal of an embedded daemon arrives unchanged.
func TestEmbeddedAdvice(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		s := c.open(inproc.Option[Option](&inproc.Daemon{
			Dial: func(ctx context.Context, _, _ string) (net.Conn, error) { return c.Dial(ctx, "tcp", "a:1") },
			Page: func(context.Context) (*shm.Reader, error) {
				return shm.NewWriter(make([]byte, shm.Size)).Reader(), nil
			},
			Stopping: context.Background(),
			Ended:    context.Background(),
			Closed:   func() {},
		}))
		c.SetRights(false, true)
		_, err := OpenMap[int](t.Context(), s, "m")
		if err == nil || !strings.Contains(err.Error(), "the access rules") {
			t.Error(err)
		}
	})
}
