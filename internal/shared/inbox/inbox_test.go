// SPDX-License-Identifier: Apache-2.0

package inbox

import (
	"context"
	"errors"
	"io"
	"slices"
	"testing"
	"testing/synctest"
)

func open(limit int, taken func(int)) *Inbox[int] {
	in := new(Inbox[int])
	in.Init(limit, func(err error) error { return errors.Join(errors.New("wrapped"), err) }, taken)
	return in
}

// TestOrder: events arrive in order, however many goroutines receive, and taken sees them in that order.
func TestOrder(t *testing.T) {
	var seen []int
	in := open(1<<20, func(n int) { seen = append(seen, n) })
	const events, receivers = 1000, 4
	got := make(chan int, events)
	for range receivers {
		go func() {
			for {
				n, err := in.Next(context.Background())
				if err != nil {
					got <- -1
					return
				}
				got <- n
			}
		}()
	}
	want := make([]int, events)
	for i := range events {
		want[i] = i
		in.Put(Item[int]{i, 1})
	}
	in.End(io.EOF)
	all := map[int]bool{}
	for ended := 0; ended < receivers; {
		if n := <-got; n < 0 {
			ended++
		} else {
			all[n] = true
		}
	}
	if !slices.Equal(seen, want) || len(all) != events {
		t.Errorf("%d of %d events were received, in the order %v", len(all), events, seen)
	}
}

// TestLimit: a full inbox still accepts events, and Wait ends when the program has received enough or has closed it.
func TestLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := open(10, nil)
		if in.Put(Item[int]{1, 9}) || !in.Put(Item[int]{2, 9}, Item[int]{3, 9}) || in.Len() != 3 {
			t.Fatalf("%d events wait, full %v", in.Len(), in.Full())
		}
		for _, free := range []func(){
			func() { in.Poll(); in.Poll(); in.Poll() }, // one event remains
			func() { in.Close(io.EOF) },
		} {
			in.Put(Item[int]{4, 9})
			waited := make(chan struct{})
			go func() { in.Wait(); close(waited) }()
			synctest.Wait()
			select {
			case <-waited:
				t.Error("Wait returned although the inbox is full")
			default:
			}
			free()
			<-waited
		}
		in.Unclosed(func() { t.Error("the inbox is closed") })
		if in.Put(Item[int]{5, 99}); in.Len() != 0 || in.Full() {
			t.Error("a closed inbox accepted an event")
		}
	})
}

// TestEnds: waiting events come before the error of End, and Close drops them. An ended context loses no event.
func TestEnds(t *testing.T) {
	over, cancel := context.WithCancel(context.Background())
	cancel()
	in := open(10, nil)
	if _, err := in.Next(over); !errors.Is(err, context.Canceled) || err.Error() != "wrapped\ncontext canceled" {
		t.Errorf("an empty inbox returned %v", err)
	}
	in.Put(Item[int]{1, 1}, Item[int]{2, 1})
	in.End(io.EOF)
	in.End(io.ErrClosedPipe)
	if n, err := in.Next(over); n != 1 || err != nil {
		t.Errorf("got %d %v, want the first event", n, err)
	}
	for n, err := range Loop(context.Background(), in.Next, in.wrap, io.ErrClosedPipe) {
		if n != 2 && err != io.EOF {
			t.Errorf("the loop had %d %v", n, err)
		}
	}
	in.Close(io.ErrClosedPipe)
	for n, err := range Loop(context.Background(), in.Next, in.wrap, io.ErrClosedPipe) {
		t.Errorf("the loop over a closed inbox had %d %v", n, err)
	}
	for _, err := range Loop(over, in.Next, in.wrap, io.ErrClosedPipe) {
		if !errors.Is(err, context.Canceled) {
			t.Errorf("the loop of an ended context had %v", err)
		}
	}
}
