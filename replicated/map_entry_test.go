// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"evensong/internal/shared/statecodec"
	"evensong/internal/testing/testlong"
)

// pairs is a map whose values are the number of their key and their version. Callers cannot share a slice, so each
// read claims the entry.
type pairs struct {
	*table[[]uint64]
	objects []*object
	at      uint64
}

func newPairs() *pairs {
	t := newTable[[]uint64](statecodec.JSON{}, &view{})
	return &pairs{table: t, objects: []*object{{contents: t}}}
}

// change sets some keys, without showing them.
func (p *pairs) change(numbers ...int) {
	for _, n := range numbers {
		p.at++
		p.Set([]byte(keys[n]), fmt.Appendf(nil, "[%d,%d]", n, p.at), p.at, false)
	}
}

func (p *pairs) update(numbers ...int) {
	p.change(numbers...)
	p.view.show(p.objects, len(numbers))
}

// An entry stays as it is for each kind of reader, while the table reuses the others.
func TestReadersKeepEntries(t *testing.T) {
	type held = *entry[[]uint64]
	for name, read := range map[string]func(*pairs) held{
		"Peek": func(p *pairs) held {
			p.update(0)
			return p.shown.Load().find(keys[0]).visible()
		},
		"Peek during an update": func(p *pairs) held {
			p.update(0)
			p.change(0)
			p.stage(new(moment))
			defer p.publish()
			return p.shown.Load().find(keys[0]).visible()
		},
		"a transaction": func(p *pairs) held {
			p.update(0)
			_, e := p.find(keys[0])
			return e
		},
		"All": func(p *pairs) held {
			p.update(0)
			return p.all()[0].entry
		},
		"a watcher": func(p *pairs) held {
			w := &watcher[[]uint64]{}
			p.watchers[w] = struct{}{}
			defer clear(p.watchers)
			p.update(0, 0)
			return w.queue[0].entry
		},
	} {
		p := newPairs()
		e := read(p)
		for range 3 {
			p.update(0, 1, 1)
		}
		if string(e.encoded) != "[0,1]" || e.version != 1 || len(p.spares) == 0 {
			t.Errorf("REUSED: %s has %s in version %d, with %d spare entries", name, e.encoded, e.version, len(p.spares))
		}
	}
}

// While entries pass from key to key, Peek returns only values of its key, and never an older one.
func TestPeekBesideReuse(t *testing.T) {
	testlong.Test(t, "busy processors")
	p := newPairs()
	p.update(0, 1, 2)
	var ended atomic.Bool
	var work sync.WaitGroup
	for n := range 3 {
		work.Go(func() {
			for last := uint64(0); !ended.Load(); {
				v, err := p.peek(keys[n])
				if err != nil || v[0] != uint64(n) || v[1] < last {
					t.Errorf("REUSED: key %d is %v after version %d, %v", n, v, last, err)
					return
				}
				last = v[1]
			}
		})
	}
	for i := range 100_000 {
		p.update(i % 3)
		p.update(i%2, 2, i%3)
	}
	ended.Store(true)
	work.Wait()
}
