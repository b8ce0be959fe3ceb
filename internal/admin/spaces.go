// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"cmp"
	"context"
	"net/http"

	"evensong/internal/admin/api"
	"evensong/internal/proto/datajson"
)

// SpacePage is a page of the spaces that a peer may read, as this daemon has them.
type SpacePage struct {
	Entries []Space `json:"entries"`
	More    bool    `json:"more,omitempty"`   // the list continues after its last space
	Hidden  bool    `json:"hidden,omitempty"` // the list lacks spaces that the peer may not read
	// Status says whether updates take effect. Otherwise the data of this daemon may be old. A token for data alone
	// cannot read that in /v1/status.
	Status struct {
		Commits bool   `json:"commits"`
		Text    string `json:"text,omitempty"`
	} `json:"status"`
}

// Space is a space of the replicated data.
type Space struct {
	Name string `json:"space"`
	Size int    `json:"size"` // bytes that count against its limit
}

// serveSpaces lists spaces. Any token may ask, because the answer has only the spaces that it may read.
func (s *Server) serveSpaces(w http.ResponseWriter, r *http.Request, p *peer) {
	if !methodIs(w, r, http.MethodGet) {
		return
	}
	limit, err := pageLimit(r)
	if err != nil {
		reply(w, nil, err)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTime)
	defer cancel()
	page, err := s.spaces(ctx, p.rights.read, r.URL.Query().Get("after"), limit)
	reply(w, page, err)
}

// spaces returns up to limit spaces that fit one of the patterns.
func (s *Server) spaces(ctx context.Context, patterns []string, after string, limit int) (SpacePage, error) {
	page := SpacePage{Entries: []Space{}}
	a, err := s.askSpaces(ctx, datajson.Request{Do: datajson.DoStatus})
	if err != nil {
		return page, err
	}
	page.Status.Commits = a.Status.Commits
	page.Status.Text = a.Status.Text
	for more := true; more && err == nil; {
		a, err = s.askSpaces(ctx, datajson.Request{Do: datajson.DoSpaces, After: after, Limit: api.MaxPage})
		for i := range a.Entries {
			after = a.Entries[i].Space
			switch {
			case !fits(patterns, after):
				page.Hidden = true
			case len(page.Entries) == limit:
				page.More = true
				return page, nil
			default:
				page.Entries = append(page.Entries, Space{after, a.Entries[i].Size})
			}
		}
		more = a.More && len(patterns) > 0
	}
	return page, err
}

// askSpaces returns the daemon's answer to a request for its spaces or its status.
func (s *Server) askSpaces(ctx context.Context, r datajson.Request) (datajson.Answer, error) {
	a, err := s.daemon.Data(ctx, r)
	if err == nil && a.Outcome != datajson.Done {
		err = &api.Error{Code: cmp.Or(dataErrors[a.Outcome], api.CodeFailed), Text: a.Text}
	}
	return a, err
}
