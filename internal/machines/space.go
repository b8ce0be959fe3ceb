// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync"

	"evensong/internal/proto/update"
	"evensong/internal/shared/inproc"
	"evensong/internal/shared/statecodec"
)

// Config applies to all state machines of a space.
type Config struct {
	Name  string // of the space
	Codec statecodec.Codec

	HoldsVersions bool     // see WithHeldVersion
	Batches       bool     // see WithBatchedOperations
	Dropped       []string // see WithDroppedFields

	Accepted map[string]uint64 // by machine: see WithAcceptedDifferences

	Daemon    string // see disklog.Store
	DaemonRun uint32

	Limits   Limits              // zero: the defaults
	Logger   func() *slog.Logger // called for each line, because a program can replace the default one
	Problems *inproc.Problems    // nil: no embedded daemon shows the problems
	Created  func(*Space)        // gives a test the new space, unless it is nil
}

// Limits bound the log of a state machine, in bytes of operations.
type Limits struct {
	// MinLog is the size at which a snapshot is due. A large state waits for a longer log: see needsSnapshot.
	MinLog int
	// MaxLog is the size at which the log refuses operations. A large state has a longer log: see logLimit.
	MaxLog int
	// YoungLog is the size at which a postponed snapshot begins. It is small, because daemons snapshot the log too.
	YoungLog int
	// MaxQueued is how far a copy may be behind, or twice its longest log if that is more.
	MaxQueued int
}

// DefaultLimits returns the limits of all programs. Only tests have others.
func DefaultLimits() Limits {
	return Limits{MinLog: 1 << 20, MaxLog: 64 << 20, YoungLog: 12 << 20, MaxQueued: 128 << 20}
}

// A Space has the state machines of one space.
type Space struct {
	host   Host
	config Config
	ctx    context.Context // ends with the space
	work   sync.WaitGroup

	warned     sync.Map // see warnOnce
	storeUsers sync.Map // by copyKey: the channel halted of a copy whose states may share a store

	mu       sync.Mutex
	copies   map[copyKey]any           // each an *Object, so that opening it again costs nothing
	making   map[copyKey]chan struct{} // closed when a caller of OpenMachine has made the copy, or has failed
	closedBy error                     // nil: the space is open
}

// NewSpace returns the state machines of a space. ctx must end after the call of Shut.
func NewSpace(ctx context.Context, host Host, c Config) *Space {
	c.Limits = cmp.Or(c.Limits, DefaultLimits())
	c.Problems = cmp.Or(c.Problems, new(inproc.Problems))
	s := &Space{host: host, config: c, ctx: ctx, copies: map[copyKey]any{}, making: map[copyKey]chan struct{}{}}
	if c.Created != nil {
		c.Created(s)
	}
	return s
}

// Shut withdraws all problems, and refuses further work. The host calls it under its lock, and then stops all feeds.
func (s *Space) Shut(why error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closedBy = why
	s.config.Problems.Withdraw(s)
}

// Wait waits after Shut until all goroutines have ended.
func (s *Space) Wait() { s.work.Wait() }

// CheckMachineName is update.CheckName for a state machine, whose snapshot has a longer name.
func CheckMachineName(name string) error {
	err := update.CheckName(name)
	if most := update.MaxName - len(update.SnapshotSuffix); err == nil && len(name) > most {
		return fmt.Errorf("the name has %d bytes; use at most %d", len(name), most)
	}
	return err
}

// insist repeats a transaction until the daemons have accepted or refused it, so its writes must be idempotent. It
// gives up when the space closes.
func (s *Space) insist(checks []update.Check, writes []update.Write) {
	for isDue := true; isDue; {
		_, err := s.host.Transact(s.ctx, checks, writes)
		isDue = Passes(err) || OutwaitOtherData(s.ctx, err)
	}
}
