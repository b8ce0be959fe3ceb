// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"evensong/client"
	"evensong/internal/testing/testwire"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A cluster has real daemons in virtual time, and opens spaces there.
type cluster struct {
	*testwire.Cluster
	t testing.TB
}

func newCluster(t testing.TB, daemons int) *cluster {
	return &cluster{testwire.New(t, daemons), t}
}

func inRealTime(t testing.TB) *cluster { return &cluster{testwire.InRealTime(t), t} }

// inCluster runs a test in virtual time, with a new cluster.
func inCluster(t *testing.T, daemons int, test func(*testing.T, *cluster)) {
	synctest.Test(t, func(t *testing.T) { test(t, newCluster(t, daemons)) })
}

// open opens a space at the first daemon.
func (c *cluster) open(opts ...Option) *Space { return c.openAt("a", opts...) }

// openAt opens a space that closes with the test.
func (c *cluster) openAt(daemon string, opts ...Option) *Space {
	c.t.Helper()
	return c.openVia(daemon+":1", client.WithDialFunc(c.Dial), opts...)
}

// openVia is openAt for any addresses, with a dialer of the test.
func (c *cluster) openVia(addresses string, dialer client.Option, opts ...Option) *Space {
	c.t.Helper()
	s, err := c.tryOpen(addresses, append([]Option{WithClient(dialer)}, opts...)...)
	c.Check(err)
	c.t.Cleanup(func() { _ = s.Close() })
	return s
}

func (c *cluster) tryOpen(addresses string, opts ...Option) (*Space, error) {
	wired := WithClient(client.WithDialFunc(c.Dial), client.WithCloseTimeout(time.Second))
	return Open(context.Background(), addresses, testwire.Space, append([]Option{wired}, opts...)...)
}

// openOverCable opens a space whose program crashes when the cable is pulled.
func (c *cluster) openOverCable(opts ...Option) (*Space, *testwire.Cable) {
	cable := &testwire.Cable{To: c.Dial}
	return c.open(append(opts, WithClient(client.WithDialFunc(cable.Dial)))...), cable
}

// silence stops a daemon from answering, or lets it answer again.
func (c *cluster) silence(daemon int, yes bool) { c.Set(func() { c.Daemons[daemon].Silent = yes }) }

// mapOf opens a map, or ends the test.
func mapOf[V any](t testing.TB, s *Space, name string) *Map[V] {
	t.Helper()
	m, err := OpenMap[V](t.Context(), s, name)
	must(t, err)
	return m
}

// keys are some that tests use.
var keys = func() (k []string) {
	for i := range 100 {
		k = append(k, fmt.Sprintf("k%02d", i))
	}
	return k
}()
