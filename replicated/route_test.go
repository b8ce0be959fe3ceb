// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
)

// A space keeps the addresses that a daemon no longer lists, until a majority has worked without them for some time.
func TestRoute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Space{}
		s.route.given, s.route.here = []string{"evensongs://a", "evensongs://b"}, "evensongs://a"
		for _, step := range []struct {
			commits      bool
			after        time.Duration
			listed, want string
		}{
			{true, 0, "b c d", "b c d a"},
			{true, time.Minute, "d", "b d c a"},
			{false, time.Minute, "", "b d c a"},
			{true, time.Second, "e", "b e d c a"},
			{true, forgetTime, "e", "b e a"},
		} {
			s.commits = step.commits
			time.Sleep(step.after)
			s.forgetAddresses()
			s.route.learn([]client.Peer{{Addresses: strings.Fields(step.listed)}})
			if got := strings.ReplaceAll(strings.Join(s.route.others(), " "), "evensongs://", ""); got != step.want {
				t.Errorf("after the list %q: %s, want %s", step.listed, got, step.want)
			}
		}
	})
}

// Open does not wait long for daemons that are silent.
func TestOpenBesideSilentDaemons(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		dial := func(ctx context.Context, network, address string) (net.Conn, error) {
			if address != "c:1" {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return c.Dial(ctx, network, address)
		}
		began := time.Now()
		c.openVia("a:1,b:1,c:1", client.WithDialFunc(dial))
		if took := time.Since(began); took > 1100*time.Millisecond {
			t.Errorf("Open took %v", took)
		}
	})
}
