// SPDX-License-Identifier: Apache-2.0

package dataclient

import (
	"context"
	"iter"
	"time"

	"evensong/internal/proto/datajson"
	"evensong/internal/proto/update"
)

// Bounds of the unanswered requests of AskAll. A daemon accepts more.
const (
	manyRequests = 500
	manyBytes    = 2 << 20
)

// lastAnswersTime is how long an interrupted AskAll waits for its open requests, so that its caller can count them.
const lastAnswersTime = 2 * time.Second

// AskAll sends many requests without waiting for each answer. It calls done for each request with its answer, also
// after a failure. An error of done ends the call. After any other error, requests without an answer are perhaps done.
func (s *Session) AskAll(ctx context.Context, requests iter.Seq[datajson.Request], done func(*datajson.Request, *datajson.Answer) error) error {
	type sent struct {
		datajson.Request
		size int
	}
	open, bytes := map[string]*sent{}, 0
	one := func(ctx context.Context) error {
		patience := answerTime + update.TravelTime(bytes)
		wait, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		a, err := s.answer(wait, patience, false)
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
	defer func() {
		if ctx.Err() == nil {
			return
		}
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastAnswersTime)
		defer cancel()
		for err := error(nil); err == nil && len(open) > 0; {
			err = one(last)
		}
	}()
	for r := range requests {
		for len(open) >= manyRequests || len(open) > 0 && bytes >= manyBytes {
			if err := one(ctx); err != nil {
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
		if err := one(ctx); err != nil {
			return err
		}
	}
	return nil
}
