// SPDX-License-Identifier: Apache-2.0

package update

import (
	"bytes"
	"encoding/hex"
	"slices"
	"testing"
)

// share joins operations, and reports how many have joined the first one.
func share(operations ...[]byte) (update []byte, joined int) {
	update = append([]byte("frame"), operations[0]...)
	for _, o := range operations[1:] {
		var ok bool
		if update, ok = Join(update, len("frame"), o); ok {
			joined++
		}
	}
	return update[len("frame"):], joined
}

func split(shared []byte) (operations [][]byte) {
	for o := range Split([]byte("kind"), shared) {
		operations = append(operations, bytes.Clone(o[len("kind"):]))
	}
	return operations
}

// everyOperation returns consecutive operations with all verbs.
func everyOperation() [][]byte {
	n := uint64(4)
	next := func(object string) *Operation {
		n++
		return &Operation{7, n, 3, "main", object}
	}
	return [][]byte{
		next("m").AppendPut(nil, "k", []byte("v")), next("m").AppendCancel(nil), next("n").AppendAdd(nil, -1),
		next("m").AppendDelete(nil, "k"), next("m").AppendSwap(nil, "k", 1, nil), next("m").AppendRemove(nil, "k", 1),
		next("n").AppendDrop(nil), next("").AppendTransact(nil, nil, []Write{DeleteSpace()}),
	}
}

func TestSplit(t *testing.T) {
	all := everyOperation()
	shared, _ := share(all...)
	i, err := Inspect(shared)
	if err != nil || i.Client != 7 || i.Number != 5 || string(i.Space) != "main" || i.Shared != len(all) {
		t.Errorf("%+v, %v", i, err)
	}
	if got := split(shared); !slices.EqualFunc(got, all, bytes.Equal) {
		t.Errorf("got  %x\nwant %x", got, all)
	}
	two, _ := share(all[:2]...)
	const golden = "18" + "0000000000000007" + "0000000000000005" + "0000000000000003" + "046d61696e" + "0002" +
		"0007" + "06" + "016d" + "00016b76" + "0003" + "03" + "016d"
	if got := hex.EncodeToString(two); got != golden {
		t.Errorf("got  %s\nwant %s", got, golden)
	}
}

func TestJoin(t *testing.T) {
	first := (&Operation{7, 1, 0, "main", "m"}).AppendDelete(nil, "k")
	for name, o := range map[string]Operation{
		"another client": {8, 2, 0, "main", "m"}, "the same number": {7, 1, 0, "main", "m"},
		"a gap": {7, 3, 0, "main", "m"}, "another space": {7, 2, 0, "mail", "m"}, "a longer space": {7, 2, 0, "mains", "m"},
	} {
		if got, joined := share(first, o.AppendDelete(nil, "k")); joined > 0 || !bytes.Equal(got, first) {
			t.Errorf("SHARED: an operation with %s has joined", name)
		}
	}
	for _, size := range []int{0, 100, MaxSharedBytes / 3, MaxSharedBytes/2 - 64} {
		var all [][]byte
		for n := range uint64(MaxShared + 1) {
			all = append(all, (&Operation{7, n + 1, 0, "s", "m"}).AppendPut(nil, "k", make([]byte, size)))
		}
		shared, joined := share(all...)
		if i, err := Inspect(shared); err != nil || i.Shared != joined+1 || size == 0 && i.Shared != MaxShared {
			t.Errorf("SHARED: values of %d bytes: %d operations in %d bytes: %v", size, i.Shared, len(shared), err)
		}
	}
}

// A long name of the space does not multiply the size of a shared update in the log.
func TestJoinLongSpace(t *testing.T) {
	var all [][]byte
	for n := range uint64(MaxShared) {
		all = append(all, (&Operation{7, n + 1, 0, string(bytes.Repeat([]byte("s"), 255)), "m"}).AppendCancel(nil))
	}
	shared, _ := share(all...)
	if _, err := Inspect(shared); err != nil || len(slices.Concat(split(shared)...)) > 3*MaxSharedBytes {
		t.Errorf("SHARED: %d entries: %v", len(split(shared)), err)
	}
}

func TestSharedMalformed(t *testing.T) {
	shared, _ := share(everyOperation()[:2]...)
	for n := range shared {
		if _, err := Inspect(shared[:n]); err == nil {
			t.Errorf("SHARED: its first %d bytes pass", n)
		}
	}
	if _, err := Inspect(append(bytes.Clone(shared), 0)); err == nil {
		t.Error("SHARED: a trailing byte passes")
	}
	for v := range 256 {
		shared[len(shared)-3] = byte(v)
		_, err := Inspect(shared)
		alone, errAlone := Inspect(split(shared)[1])
		if want := errAlone == nil && alone.Shared == 0; (err == nil) != want {
			t.Errorf("SHARED: verb %d: %v", v, err)
		}
	}
}

// FuzzShared: a shared update that passes has only operations that would pass alone, with its client and space.
func FuzzShared(f *testing.F) {
	shared, _ := share(everyOperation()...)
	f.Add(shared)
	f.Fuzz(func(t *testing.T, b []byte) {
		i, err := Inspect(b)
		if err != nil || !IsShared(b) {
			return
		}
		all := split(b)
		for n, operation := range all {
			o, err := Inspect(operation)
			if err != nil || o.Shared > 0 || o.Client != i.Client || o.Number != i.Number+uint64(n) ||
				o.Space != nil && !bytes.Equal(o.Space, i.Space) {
				t.Fatalf("%x: %+v, %v", operation, o, err)
			}
		}
		if len(all) != i.Shared {
			t.Fatalf("%d operations, want %d", len(all), i.Shared)
		}
	})
}
