// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math"
	"sync"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/update"
	"evensong/internal/shared/inproc"
	"evensong/internal/shared/statecodec"
)

// machineConfig applies to all state machines of a space.
type machineConfig struct {
	Name  string // of the space
	Codec statecodec.Codec

	HoldsVersions bool     // see WithHeldVersion
	Batches       bool     // see WithBatchedOperations
	SharesStore   bool     // see WithSharedStore
	Dropped       []string // see WithDroppedFields

	Limits   logLimits           // zero: the defaults
	Logger   func() *slog.Logger // called for each line, because a program can replace the default one
	Problems *inproc.Problems    // nil: no daemon shows them
	Reader   advice.Reader       // of the library's own advice
}

// logLimits bound the log of a state machine, in bytes of operations.
type logLimits struct {
	// MinLog is worth a snapshot. A larger snapshot waits for more: see needsSnapshot.
	MinLog int
	// MaxLog ends operations when no program can write a snapshot. A large state has a longer log: see logLimit.
	MaxLog int
	// YoungLog begins a postponed snapshot. It is small, because the daemons copy the log into each of their own
	// snapshots.
	YoungLog int
	// MaxQueued is how far a copy may be behind, or twice its longest log if that is more.
	MaxQueued int
}

// defaultLimits returns the limits of all programs. Only tests have others.
func defaultLimits() logLimits {
	return logLimits{MinLog: 1 << 20, MaxLog: 64 << 20, YoungLog: 12 << 20, MaxQueued: 128 << 20}
}

// A machineSpace has the state machines of one space.
type machineSpace struct {
	host   machineHost
	config machineConfig
	ctx    context.Context // ends with the space
	work   sync.WaitGroup

	warned     sync.Map // see warnOnce
	storeUsers sync.Map // by copyKey: the channel halted of a copy whose states may share a store

	mu       sync.Mutex
	copies   map[copyKey]any // each a *machineObject, so that opening it again costs nothing
	closedBy error           // nil: the space is open
}

// newMachineSpace returns the state machines of a space. ctx must end after the call of Shut.
func newMachineSpace(ctx context.Context, host machineHost, c machineConfig) *machineSpace {
	c.Limits = cmp.Or(c.Limits, defaultLimits())
	c.Problems = cmp.Or(c.Problems, new(inproc.Problems))
	return &machineSpace{host: host, config: c, ctx: ctx, copies: map[copyKey]any{}}
}

// Shut withdraws all problems, and refuses further work. The host calls it with its lock, and then stops all feeds.
func (s *machineSpace) Shut(why error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closedBy = why
	s.config.Problems.Withdraw(s)
}

// Wait waits after Shut until all goroutines have ended.
func (s *machineSpace) Wait() { s.work.Wait() }

// An entrySink takes the entries of an object. Its methods are those of feedContents.
type entrySink interface {
	begin()
	set(key, value []byte, version uint64, deleted bool)
	show()
	stop(error)
}

func sinkOf(c entrySink) feedContents {
	return feedContents{Begin: c.begin, Set: c.set, Show: c.show, Stop: c.stop}
}

// insist repeats a transaction until the daemons have accepted or refused it, so its writes must be idempotent. It
// gives up when the space closes.
func (s *machineSpace) insist(checks []update.Check, writes []update.Write) {
	for isDue := true; isDue; {
		_, err := s.host.Transact(s.ctx, checks, writes)
		isDue = passes(err)
	}
}

// withOutage returns the error of a call whose context has ended, with hostStatus.Outage as its reason.
func withOutage(ctx context.Context, outage error) error {
	if outage == nil {
		return ctx.Err()
	}
	return fmt.Errorf("%w: %s", ctx.Err(), outage.Error())
}

// latest waits until a feed is as new as this call.
func latest(ctx context.Context, feed logFeed) error {
	if _, isLatest := feed.Position("", math.MaxUint64); isLatest {
		return nil
	}
	return feed.AwaitLatest(ctx, "")
}
