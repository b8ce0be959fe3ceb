// SPDX-License-Identifier: Apache-2.0

package kv

import (
	"context"
	"fmt"
	"testing"

	"evensong/client"
	"evensong/internal/cli"
	"evensong/internal/proto/datajson"
)

// interruptible is a session that sends nothing after the end of a context.
type interruptible struct{ *fake }

func (c interruptible) Multicast(ctx context.Context, s client.Service, kind int16, b []byte, to ...string) error {
	if ctx.Err() != nil {
		return &client.Error{Op: "multicast", Err: ctx.Err()}
	}
	return c.fake.Multicast(ctx, s, kind, b, to...)
}

func TestInterruptCountsSentRequests(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	requests := func(yield func(datajson.Request) bool) {
		for n := 1; yield(datajson.Request{Do: datajson.DoAdd, Counter: "c"}); n++ {
			if n == 3 {
				cancel()
			}
		}
	}
	answers := 0
	s := NewSession(interruptible{newFake(t)}, cli.Options{})
	err := s.AskAll(ctx, requests, func(*datajson.Request, *datajson.Answer) error {
		answers++
		return nil
	})
	if answers != 3 || fmt.Sprint(err) != "the request was interrupted" {
		t.Errorf("%d answers, %v", answers, err)
	}
}
