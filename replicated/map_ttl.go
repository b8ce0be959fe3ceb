// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"fmt"
	"time"

	"evensong/internal/proto/update"
)

// PutTTL sets the value of a key for a time to live. After that time the daemons delete the entry, whether this program
// runs or not. ttl must be above zero.
//
// The entry never ends early. It ends at most 1 s plus a few commits late, and time without a quorum does not count.
//
// Another PutTTL of the key begins a new time. Put makes the entry permanent. [Map.Update] keeps its end, and so does a
// transaction that reads the key and puts it. Updates can delay the end by another half second in all, plus the time
// that one of them spends in an outage.
//
// Only the daemons end entries. So [Map.Peek] can show an ended entry while the program has no connection.
func (m *Map[V]) PutTTL(ctx context.Context, key string, value V, ttl time.Duration) error {
	op := m.put(put, key, value)
	if op.err == nil {
		op.err = op.wrap(checkTTL(ttl))
	}
	op.writes = []update.Write{{Do: update.WriteExpiring, Kind: update.Map, Object: m.name, Key: key, Value: op.value, TTL: ttl}}
	op.verb, op.value = transact, nil
	return m.space.do(ctx, op)
}

// PutTTL is like Put, but the daemons delete the entry after a time to live, which begins anew. See
// [Map.PutTTL].
func (t TxMap[V]) PutTTL(key string, value V, ttl time.Duration) {
	err := checkTTL(ttl)
	if err != nil {
		t.tx.fail(t.m.fail("put", key, err))
		return
	}
	t.put(update.Write{Do: update.WriteExpiring, Key: key, TTL: ttl}, value)
}

func checkTTL(ttl time.Duration) error {
	if ttl <= 0 || ttl > update.MaxTTL {
		return fmt.Errorf("the time to live is %v; use more than zero and at most 285 years, or Put for a permanent entry", ttl)
	}
	return nil
}
