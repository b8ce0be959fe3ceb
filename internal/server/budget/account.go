// SPDX-License-Identifier: Apache-2.0

package budget

import (
	"context"
	"math"
	"sync/atomic"

	"evensong/internal/proto/shares"
)

// One account can take these fractions of the parts, or one message of any size.
const (
	requestShares = 8
	smallShares   = 32
	largeShares   = 4
	// One part in privateShare of an account's overhead is for its small messages, so these never wait for others.
	privateShare = 4
)

// These levels limit each kind of overhead, in sixteenths of its part. So a new connection, its calls and a few streams
// find room beside the streams and calls of busy connections.
const (
	manyStreamsLevel = 12
	fewStreamsLevel  = 13
	connectionLevel  = 14
	manyCallsLevel   = 14
	fewCallsLevel    = 16
	// fewBytes is the overhead from which a connection has many calls, or many streams.
	fewBytes = 256 << 10
)

// An Account is the share of one connection.
type Account struct {
	budget  *Budget
	evict   func() // closes the connection
	bytes   int64  // overhead of the connection itself
	calls   int64  // overhead of its calls
	streams int64  // overhead of its streams
	pools   [parts]pool

	owed, paid atomic.Int64 // sums of the bytes in Owe and Pay
	shared     atomic.Int64 // see Share
	progress   progress     // belongs to the sweep
}

// Open admits a connection with an overhead of bytes, or returns nil if there is no room. The budget calls evict to
// close a connection that is too slow. Call Close when the connection has ended.
func (b *Budget) Open(bytes int, evict func()) *Account {
	b.mu.Lock()
	defer b.mu.Unlock()
	admitted := b.addOverhead(int64(bytes), connectionLevel)
	if !admitted {
		return nil
	}
	a := &Account{budget: b, evict: evict, bytes: int64(bytes)}
	a.pools[requests].size = b.pools[requests].size / requestShares
	a.pools[small].size = b.pools[small].size / smallShares
	a.pools[large].size = shares.Answers.Of(b.memory) / largeShares
	b.accounts[a] = struct{}{}
	return a
}

// Shared returns an account for memory that many connections share. It can take whole parts, and needs no Close.
func (b *Budget) Shared() *Account {
	a := &Account{budget: b}
	for p := range a.pools {
		a.pools[p].size = math.MaxInt64
	}
	return a
}

// Close returns the overhead of the connection. Its holds, calls and streams stay until they end.
func (a *Account) Close() {
	b := a.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.accounts, a)
	b.overhead -= a.bytes
	a.bytes = 0
}

// Begin admits a call with an overhead of bytes, or a stream if lasts is true. It reports whether there is room.
func (a *Account) Begin(bytes int, lasts bool) bool {
	b := a.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	own := &a.calls
	if lasts {
		own = &a.streams
	}
	// Beyond the level for many calls, a connection may have as much as it leaves free. So the busiest ones stop first.
	isModest := *own < b.mostOverhead-b.overhead
	var level int64
	switch hasFew := *own < fewBytes; {
	case !lasts && (hasFew || isModest):
		level = fewCallsLevel
	case !lasts:
		level = manyCallsLevel
	case hasFew:
		level = fewStreamsLevel
	case b.hasFreeForStream(int64(bytes)):
		level = manyStreamsLevel
	}
	admitted := b.addOverhead(int64(bytes), level)
	if admitted {
		*own += int64(bytes)
	}
	return admitted
}

// End releases the overhead of a call or a stream. Pass the arguments of the Begin that admitted it.
func (a *Account) End(bytes int, lasts bool) {
	b := a.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if lasts {
		a.streams -= int64(bytes)
	} else {
		a.calls -= int64(bytes)
	}
	b.overhead -= int64(bytes)
}

// addOverhead reserves overhead up to a level, and reports success. It ignores large messages, which may belong to slow
// clients. If overhead and large messages together exceed the budget, the sweep closes those clients.
func (b *Budget) addOverhead(bytes, level int64) bool {
	if b.overhead+bytes > b.mostOverhead/16*level {
		return false
	}
	b.overhead += bytes
	if b.isOverdrawn() {
		b.startSweep()
	}
	return true
}

func (b *Budget) isOverdrawn() bool { return b.pools[large].used > b.room(Event) }

// Take waits until it has reserved the bytes. It returns the cause of ctx, or a *TooLargeError. A request that is
// larger than its part takes the whole part. Do not wait for an answer or event while you hold another one.
func (a *Account) Take(ctx context.Context, kind Kind, bytes int) (*Hold, error) {
	b := a.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	h := &Hold{account: a, kind: kind}
	isTaken := h.tryTake(int64(bytes))
	if isTaken {
		return h, nil
	}
	p, n := b.partFor(kind, int64(bytes))
	if p == large {
		err := b.tooLarge(kind, n)
		if err != nil {
			return nil, err
		}
	}
	h.part = p
	h.bytes = n
	err := h.await(ctx)
	if err != nil {
		return nil, err
	}
	return h, nil
}

// Check returns the *TooLargeError that Take would return at present, or nil.
func (a *Account) Check(kind Kind, bytes int) error {
	b := a.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.tooLarge(kind, int64(bytes))
}

// partFor returns the part in which a message waits, and the bytes that it takes there.
func (b *Budget) partFor(kind Kind, bytes int64) (part, int64) {
	switch {
	case kind == Request:
		return requests, min(bytes, b.pools[requests].size)
	case bytes <= smallBytes:
		return small, bytes
	}
	return large, bytes
}

// Owe adds to the client's debt: the bytes that the client must send or read. Call it only when the daemon has
// done its own work.
func (a *Account) Owe(bytes int) { a.owed.Add(int64(bytes)) }

// Pay reduces the client's debt by bytes that the client has sent or read, or that the daemon has dropped.
func (a *Account) Pay(bytes int) { a.paid.Add(int64(bytes)) }

// Owes reports whether any bytes wait for the client.
func (a *Account) Owes() bool { return a.paid.Load() < a.owed.Load() }

// Share adds to the bytes of a Shared account that the client keeps alive. A negative number subtracts.
func (a *Account) Share(bytes int) { a.shared.Add(int64(bytes)) }
