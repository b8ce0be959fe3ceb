// SPDX-License-Identifier: Apache-2.0

package replicated_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"evensong/client"
	"evensong/daemon"
	"evensong/internal/testing/testdaemon"
	"evensong/replicated"
)

// TestRights: programs learn which rule forbids an update, and the whole update has no effect. A program that has
// waited in vain would get another error.
func TestRights(t *testing.T) {
	d := testdaemon.OnSockets(t).Start(daemon.Config{
		Voters: []string{"d"}, AccessRules: "allow read,change user=writer* from=local,unix space=main\nallow read space=main\n",
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	open := func(user, space string) *replicated.Space {
		s, err := replicated.Open(ctx, d.ListenAddrs()[0].String(), space, replicated.WithClient(client.WithName(user)))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { s.Close() })
		return s
	}
	writer, reader := open("writer", "main"), open("reader", "main")
	if n, err := writer.Counter("n").Add(ctx, 5); n != 5 || err != nil {
		t.Errorf("the writer adds: %d %v", n, err)
	}
	if n, err := reader.Counter("n").Get(ctx); n != 5 || err != nil {
		t.Errorf("the reader reads: %d %v", n, err)
	}
	_, mayNotAdd := reader.Counter("n").Add(ctx, 1)
	_, mayNotOpen := replicated.OpenMap[int](ctx, open("writer2", "other"), "m")
	_, mayNotChange := open("writer3", "other").Counter("n").Add(ctx, 1)
	for _, err := range []error{mayNotAdd, mayNotOpen, mayNotChange} {
		if !errors.Is(err, client.ErrAuth) || errors.Is(err, replicated.ErrUnknown) || !strings.Contains(err.Error(), "no rule allows ") {
			t.Errorf("got %v", err)
		}
	}
}
