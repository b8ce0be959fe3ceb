// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"evensong/internal/admin/api"
)

// Findings are the problems of some daemons, with the statuses from which they follow.
type Findings struct {
	Time     time.Time     `json:"time"` // when the daemons were asked, by the clock of this one
	Findings []api.Finding `json:"findings"`
	Daemons  []Answer      `json:"daemons"`
	// Data says which updates the replicated data accepts at this daemon.
	Data string `json:"data"`
}

// JudgeAnswers returns the findings in the daemons' answers to /v1/status. here names the daemon that has asked them.
func JudgeAnswers(asked time.Time, here string, answers []Answer) Findings {
	out := Findings{Time: asked, Daemons: answers}
	var statuses []*api.Status
	for i, a := range answers {
		s := new(api.Status)
		if a.Error != nil {
			continue
		}
		if err := json.Unmarshal(a.Answer, s); err != nil {
			answers[i] = answerOf(a.Name, nil, fmt.Errorf("invalid status: %w", err))
			continue
		}
		statuses = append(statuses, s)
		if a.Name == here {
			out.Data = s.Data.Acceptance()
		}
	}
	out.Findings = append([]api.Finding{}, api.Problems(asked, statuses...)...)
	return out
}

// handleFindings adds the paths for the findings of this daemon, and of all. This daemon judges the statuses of the
// others, so their release does not matter.
func (s *Server) handleFindings(mux *http.ServeMux) {
	s.query(mux, "/v1/findings", func(ctx context.Context, _ *http.Request) (any, error) {
		asked := time.Now()
		status, err := s.status(ctx)
		if err != nil {
			return nil, err
		}
		answer, err := json.Marshal(status)
		return JudgeAnswers(asked, status.Name, []Answer{{Name: status.Name, Answer: answer}}), err
	})
	s.route(mux, http.MethodGet, "/v1/all/findings", func(w http.ResponseWriter, r *http.Request, p *peer) {
		asked, here := time.Now(), ""
		if s.cfg.Others != nil {
			here = s.cfg.Others.Name()
		}
		answers, err := s.askAllPatiently(mux, w, r, p, "/v1/status")
		reply(w, JudgeAnswers(asked, here, answers), err)
	})
}
