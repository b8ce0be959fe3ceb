// SPDX-License-Identifier: Apache-2.0

package datajson

import (
	"cmp"
	"errors"
	"fmt"

	"evensong/internal/proto/data"
	"evensong/internal/proto/update"
)

// A request for an exact import has one step in the encoding of its update: see data.ExactStep.

// checkExact finds the mistakes in such a request. The state checks the entries.
func (r *Request) checkExact(lines []byte) error {
	hasMore := r.Map+r.Counter != "" || r.Revision != 0 || r.Replace
	if hasMore || len(lines) > 0 {
		return errors.New(`an import with "exact" takes only a "space"`)
	}
	_, ok := data.ParseExactStep(r.Exact)
	if !ok {
		return errors.New(`"exact" is malformed; use "evensong data import --exact"`)
	}
	return nil
}

// exactOutcome returns the answer to a step that the data has answered.
func (r *Request) exactOutcome(s *data.State, a data.Answer) Answer {
	x, _ := data.ParseExactStep(r.Exact)
	why := string(a.Value) // the disks are full
	if why == "" && a.Outcome != update.Done && x.Do != data.ExactAdd {
		_, why = s.ExactObstacle(r.Space, &x)
	}
	why = cmp.Or(why, "the space could not take the import a moment ago; try again")
	switch a.Outcome {
	case update.Done:
		out := Answer{Outcome: Done, Version: a.Version}
		if r.Space == update.StoreSpace && s.Store() != nil {
			out.Revision = s.Store().Revision()
		}
		return out
	case update.Conflict:
		return Answer{Outcome: Conflict, Text: fmt.Sprintf("the daemons have canceled the import: another one of the space %q "+
			"has begun, or this one has lost a batch or has stopped for %v", r.Space, data.ExactPatience)}
	case update.Full:
		return Answer{Outcome: Full, Text: why}
	case update.Frozen:
		return Answer{Outcome: Frozen, Text: why}
	case update.Refused:
		return Answer{Outcome: Refused, Text: why}
	default:
		return r.outcome(s, a)
	}
}
