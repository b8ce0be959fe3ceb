// SPDX-License-Identifier: Apache-2.0

package kv

import (
	"context"
	"iter"

	"evensong/internal/proto/datajson"
)

// Bounds of the unanswered requests of AskAll. A daemon accepts more.
const (
	manyRequests = 500
	manyBytes    = 2 << 20
)

// AskAll sends many requests without waiting for each answer. It calls done for each request with its answer, also
// after a failure. An error of done ends the call. After any other error, requests without an answer are perhaps done.
func (s *Session) AskAll(ctx context.Context, requests iter.Seq[datajson.Request], done func(*datajson.Request, *datajson.Answer) error) error {
	type sent struct {
		datajson.Request
		size int
	}
	open, bytes := map[string]*sent{}, 0
	one := func() error {
		wait, cancel := context.WithTimeout(ctx, answerTime)
		defer cancel()
		a, err := s.answer(wait, false)
		if err != nil {
			return err
		}
		r := open[a.ID]
		if r == nil {
			return nil // its request was abandoned
		}
		delete(open, a.ID)
		bytes -= r.size
		return done(&r.Request, &a)
	}
	for r := range requests {
		for len(open) >= manyRequests || len(open) > 0 && bytes >= manyBytes {
			if err := one(); err != nil {
				return err
			}
		}
		size, err := s.send(ctx, &r)
		if err != nil {
			return err
		}
		open[r.ID] = &sent{r, size}
		bytes += size
	}
	for len(open) > 0 {
		if err := one(); err != nil {
			return err
		}
	}
	return nil
}
