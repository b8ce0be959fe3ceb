// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"evensong/internal/admin/api"
	"evensong/internal/admin/history"
)

// serveEvents answers with a page of the daemon's history, or with a stream of events.
func (s *Server) serveEvents(w http.ResponseWriter, r *http.Request, _ *peer) {
	q, err := eventQuery(r)
	if err == nil && s.cfg.Events == nil {
		err = &api.Error{Code: api.CodeNotFound, Text: "this daemon keeps no history"}
	}
	if err != nil {
		reply(w, nil, err)
		return
	}
	if wantsStream(r) {
		s.streamEvents(w, r, q)
		return
	}
	page, _ := s.cfg.Events.Page(q)
	reply(w, page, nil)
}

func eventQuery(r *http.Request) (q history.Query, err error) {
	if q.Limit, err = pageLimit(r); err != nil {
		return q, err
	}
	v := r.URL.Query()
	q.Group = v.Get("group")
	switch q.About = history.About(v.Get("about")); q.About {
	case "", history.AboutDaemons, history.AboutClients:
	default:
		return q, api.Invalid("use daemons or clients", "about=%.20q is not a kind of events", q.About)
	}
	after := v.Get("after")
	if last := r.Header.Get("Last-Event-ID"); last != "" { // a browser has reconnected
		after = last
	}
	if after != "" {
		id, err := strconv.ParseUint(after, 10, 64)
		if err != nil {
			return q, api.Invalid("use the value of \"next\" from the previous page", "after=%q is not the ID of an event", after)
		}
		q.After = &id
	}
	return q, nil
}

// record adds a command to the daemon's history.
func (s *Server) record(c *command, err error) {
	e := &history.Event{Kind: history.Operator, Command: cut(strings.TrimSpace(c.name + " " + c.what)), By: c.peer.String(), Result: "done"}
	e.Text = "an operator ran: " + e.Command
	if err != nil {
		e.Result, e.Reason = "failed", cut(err.Error())
		if x, ok := errors.AsType[*api.Error](err); ok {
			e.Reason = cut(x.Text)
			if x.Refused() {
				e.Result = "refused"
			}
		}
		e.Text += " (" + e.Result + ": " + e.Reason + ")"
	}
	s.cfg.Events.Add(e)
}

// Events is a page of the daemon's history.
func (c *Client) Events(ctx context.Context, q history.Query) (p history.Page, err error) {
	v := url.Values{"limit": {strconv.Itoa(q.Limit)}}
	if q.After != nil {
		v.Set("after", strconv.FormatUint(*q.After, 10))
	}
	if q.Group != "" {
		v.Set("group", q.Group)
	}
	if q.About != "" {
		v.Set("about", string(q.About))
	}
	return p, c.call(ctx, http.MethodGet, "/v1/events?"+v.Encode(), nil, &p)
}
