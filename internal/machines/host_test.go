// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"go.uber.org/goleak"

	"evensong/client"
	"evensong/internal/proto/update"
	"evensong/internal/shared/statecodec"
)

// The tests inside this package need no daemon. Those of package machines_test use real spaces and daemons.

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// A memoryHost has the entries of one space, and delivers each change before its transaction returns.
type memoryHost struct {
	mu      sync.Mutex
	at      uint64
	entries map[[2]string]logEntry // by object and key
	feeds   []*memoryFeed
	stalled chan struct{} // transactions wait until it closes; nil: they do not wait
	isLate  bool          // the next transaction has an unknown outcome, and takes effect before the one after it
	late    func()
}

type memoryFeed struct {
	host *memoryHost
	name string
	to   Contents
	err  error
}

func (h *memoryHost) Follow(_ update.Kind, name, _ string, to Contents) Feed {
	return &memoryFeed{host: h, name: name, to: to}
}

func (h *memoryHost) KeepSession() func()       { return func() {} }
func (h *memoryHost) RetryDue() <-chan struct{} { return nil }
func (h *memoryHost) Status() Status            { return Status{Majority: true} }

func (h *memoryHost) Transact(ctx context.Context, checks []update.Check, writes []update.Write) (uint64, error) {
	if h.stalled != nil {
		<-h.stalled
	}
	if h.isLate {
		h.isLate, h.late = false, sync.OnceFunc(func() { _, _ = h.commit(checks, writes, nil) })
		return 0, ErrUnknown
	}
	if h.late != nil {
		h.late()
	}
	return h.commit(checks, writes, ctx.Err())
}

func (h *memoryHost) ContextError(ctx context.Context) error { return ctx.Err() }

func (h *memoryHost) commit(checks []update.Check, writes []update.Write, refusal error) (uint64, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	fails := func(c update.Check) bool { return h.entries[[2]string{c.Object, c.Key}].at != c.Version }
	if refusal == nil && slices.ContainsFunc(checks, fails) {
		refusal = ErrConflict
	}
	if refusal != nil {
		return 0, refusal
	}
	h.at++
	for _, w := range writes {
		switch w.Do {
		case update.WriteAppend:
			h.set(w.Object, update.PositionKey(h.at), w.Value, false)
		case update.WriteTrim:
			for _, key := range h.keys(w.Object) {
				if key >= w.Key && key < w.End {
					h.set(w.Object, key, nil, true)
				}
			}
		default:
			h.set(w.Object, w.Key, w.Value, w.Do == update.WriteDelete)
		}
	}
	for _, f := range h.feeds {
		f.to.Show()
	}
	return h.at, nil
}

func (h *memoryHost) set(object, key string, value []byte, deleted bool) {
	h.entries[[2]string{object, key}] = logEntry{at: h.at, value: value}
	if deleted {
		delete(h.entries, [2]string{object, key})
	}
	for _, f := range h.feeds {
		if f.name == object {
			f.to.Set([]byte(key), value, h.at, deleted)
		}
	}
}

func (h *memoryHost) keys(object string) (keys []string) {
	for place := range maps.Keys(h.entries) {
		if place[0] == object {
			keys = append(keys, place[1])
		}
	}
	slices.Sort(keys)
	return keys
}

func (f *memoryFeed) Open(context.Context) error {
	h := f.host
	h.mu.Lock()
	defer h.mu.Unlock()
	h.feeds = append(h.feeds, f)
	f.to.Begin()
	for _, key := range h.keys(f.name) {
		e := h.entries[[2]string{f.name, key}]
		f.to.Set([]byte(key), e.value, e.at, false)
	}
	f.to.Show()
	return nil
}

func (f *memoryFeed) Position(string, uint64) (uint64, bool)    { return 0, false }
func (f *memoryFeed) AwaitLatest(context.Context, string) error { return nil }

func (f *memoryFeed) Transact(ctx context.Context, checks []update.Check, writes []update.Write) error {
	f.host.mu.Lock()
	err := f.err
	f.host.mu.Unlock()
	if err == nil {
		_, err = f.host.Transact(ctx, checks, writes)
	}
	return err
}

func (f *memoryFeed) Append(ctx context.Context, e Entry) error {
	var encoded []byte
	var checks []update.Check
	var writes []update.Write
	e.Fill(&encoded, &checks, &writes)
	return f.Transact(ctx, checks, writes)
}

func (f *memoryFeed) Begin(context.Context, Entry) (Pending, error) {
	return nil, errors.ErrUnsupported // so each caller sends its operation alone
}

func (f *memoryFeed) Stop(why error) {
	f.host.mu.Lock()
	defer f.host.mu.Unlock()
	if f.err == nil {
		f.err = why
		f.host.feeds = slices.DeleteFunc(f.host.feeds, func(other *memoryFeed) bool { return other == f })
		f.to.Stop(why)
	}
}

// space returns the state machines of a further program. They stop with the test.
func (h *memoryHost) space(t *testing.T, c Config) *Space {
	c.Codec, c.Logger = statecodec.JSON{}, slog.Default
	s := NewSpace(t.Context(), h, c)
	t.Cleanup(func() {
		s.Shut(client.ErrClosed)
		h.mu.Lock()
		feeds := slices.Clone(h.feeds)
		h.mu.Unlock()
		for _, f := range feeds {
			f.Stop(client.ErrClosed)
		}
		s.Wait()
	})
	return s
}

func newMemoryHost() *memoryHost {
	free := logEntry{at: 1, value: binary.BigEndian.AppendUint64(nil, update.SpaceBytes)}
	return &memoryHost{entries: map[[2]string]logEntry{{update.CapacityName, update.CapacityFree}: free}}
}

type appliable[Op, R any] interface{ Apply(Moment, Op) R }

func typeOf[M appliable[Op, R], Op, R any](fresh func() M) Type[M, Op, R] {
	return Type[M, Op, R]{
		Fresh: fresh,
		Apply: func(m M, at Moment, operation Op) R { return m.Apply(at, operation) },
		Wrap:  func(*Object[M, Op, R]) any { return nil },
	}
}

func openOn[M appliable[Op, R], Op, R any](t *testing.T, s *Space, fresh func() M) *Object[M, Op, R] {
	t.Helper()
	o, err := Open(t.Context(), s, "service", typeOf(fresh))
	if err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
	return o
}
