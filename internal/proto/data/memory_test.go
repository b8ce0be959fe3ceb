// SPDX-License-Identifier: Apache-2.0

package data

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"

	"evensong/internal/proto/update"
	"evensong/internal/testing/testlong"
)

// The limits count at least the memory of the data, also of many small entries, maps, counters or spaces.
func TestMemory(t *testing.T) {
	testlong.Test(t, "large data")
	heap := func() int {
		runtime.GC()
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	const n = 7_500
	r := rand.New(rand.NewPCG(1, 1))
	order := r.Perm(n)
	for _, x := range []struct {
		name   string
		update func(c *session, i int) []byte
	}{
		{"keys of 10 bytes", func(c *session, i int) []byte { return c.next("m").AppendPut(nil, fmt.Sprintf("%010d", i), nil) }},
		{"keys of 10 bytes, in random order", func(c *session, i int) []byte {
			return c.next("m").AppendPut(nil, fmt.Sprintf("%010d", order[i]), nil)
		}},
		{"values of 100 bytes", func(c *session, i int) []byte {
			return c.next("m").AppendPut(nil, fmt.Sprint(order[i]), make([]byte, 100))
		}},
		{"values of 3000 bytes", func(c *session, i int) []byte {
			return c.next("m").AppendPut(nil, fmt.Sprint(order[i]%(n/10)), make([]byte, 3000))
		}},
		{"maps", func(c *session, i int) []byte { return c.next(fmt.Sprint(i)).AppendPut(nil, "k", nil) }},
		{"maps that were larger", func(c *session, i int) []byte {
			if i%10 == 9 {
				return c.next(fmt.Sprint(i/10)).AppendPut(nil, "k", nil)
			}
			return c.next(fmt.Sprint(i/10)).AppendPut(nil, "k", make([]byte, 500*(i%10)))
		}},
		{"counters", func(c *session, i int) []byte { return c.next(fmt.Sprint(i)).AppendAdd(nil, 1) }},
		{"tied entries", func(c *session, i int) []byte {
			if i%1000 == 0 {
				*c = *enter(c.s, uint64(i+2))
			}
			return c.next("").AppendTransact(nil, nil, []update.Write{putEphemeral("m", fmt.Sprint(order[i]))})
		}},
		{"spaces", func(c *session, i int) []byte {
			c.Space = fmt.Sprint(i)
			return c.next("n").AppendAdd(nil, 1)
		}},
	} {
		before := heap()
		s := New(1000)
		c := enter(s, 1)
		for i := range n {
			if a := s.Apply(x.update(c, i)); a.Answer.Outcome != update.Done {
				t.Fatal(a.Answer.Outcome)
			}
			c.Confirmed = c.Number
		}
		took := heap() - before
		t.Logf("%s: %d bytes, counted as %d", x.name, took, s.Bytes())
		if took > s.Bytes()+1<<18 {
			t.Errorf("%s: %d bytes, counted as %d", x.name, took, s.Bytes())
		}
		runtime.KeepAlive(s)
	}
}
