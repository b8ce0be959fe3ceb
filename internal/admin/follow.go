// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/admin/history"
)

const (
	// streamPause is the time without events after which a comment shows that a stream is alive.
	streamPause = 15 * time.Second
	// roundPause and roundShare, for each daemon, are the time between the requests of a stream to all daemons. All
	// daemons receive these requests, so in a large cluster they are rare.
	roundPause = time.Second
	roundShare = 50 * time.Millisecond
)

var (
	errStreamEnd = errors.New("the daemon has ended the stream")
	errSilent    = errors.New("the daemon is silent")
)

// wantsStream reports whether a request is for a stream of events (server-sent events).
func wantsStream(r *http.Request) bool {
	return r.Method == http.MethodGet && strings.Contains(r.Header.Get("Accept"), "text/event-stream")
}

// eventStream writes events to a client while it is connected. The last event of each portion has an ID: the position
// after the portion.
type eventStream struct {
	w       http.ResponseWriter
	control *http.ResponseController
	text    []byte
	at      time.Time // when something was written last
}

func newEventStream(w http.ResponseWriter) *eventStream {
	s := &eventStream{w: w, control: http.NewResponseController(w), text: []byte(": events\n\n")}
	_ = s.control.SetReadDeadline(time.Time{}) // the server's limit would end the request
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(http.StatusOK)
	return s
}

// A streamedEvent is an event in JSON, with the daemon that has recorded it.
type streamedEvent struct {
	daemon string
	id     uint64 // rises with time
	json   []byte
}

// add adds a portion of events, with the position after it. A stream that begins without events gets only the position.
func (s *eventStream) add(events []streamedEvent, position string) {
	if s.at.IsZero() && len(events) == 0 {
		s.text = fmt.Appendf(s.text, "id: %s\n\n", position)
	}
	for i, e := range events {
		if i == len(events)-1 {
			s.text = fmt.Appendf(s.text, "id: %s\n", position)
		}
		name, _ := json.Marshal(e.daemon) // a string never fails
		// An event is an object, and not empty.
		s.text = fmt.Appendf(s.text, "data: {\"daemon\":%s,%s\n\n", name, e.json[1:])
	}
}

// appendEvents appends the events of a page.
func appendEvents(list []streamedEvent, page *history.Raw) []streamedEvent {
	for _, e := range page.Events {
		id, _ := history.IDOf(e)
		list = append(list, streamedEvent{page.Daemon, id, e})
	}
	return list
}

// send writes the added bytes, and reports whether the client is still there.
func (s *eventStream) send() bool {
	if len(s.text) == 0 {
		if time.Since(s.at) < streamPause {
			return true
		}
		s.text = append(s.text, ": waiting\n\n"...)
	}
	s.at = time.Now()
	_ = s.control.SetWriteDeadline(s.at.Add(answerTime))
	_, err := s.w.Write(s.text)
	s.text = s.text[:0]
	if err == nil {
		err = s.control.Flush()
	}
	if err != nil {
		return false
	}
	// HTTP/2 also ends an idle stream at its deadline. The next comment comes within two pauses.
	_ = s.control.SetWriteDeadline(time.Now().Add(2*streamPause + answerTime))
	return true
}

// streamEvents sends the page that q selects, and then each later event, until the client disconnects or the daemon
// stops.
func (s *Server) streamEvents(w http.ResponseWriter, r *http.Request, q history.Query) {
	defer peerOf(r).conn.yield()()
	out := newEventStream(w)
	pause := time.NewTicker(streamPause)
	defer pause.Stop()
	for over := false; ; {
		page, news := s.cfg.Events.Page(q)
		out.add(appendEvents(nil, &page), strconv.FormatUint(page.Next, 10))
		if !out.send() {
			return
		}
		q.After = &page.Next
		if page.More {
			continue
		}
		if over {
			return
		}
		select {
		case <-news:
		case <-pause.C:
		case <-s.cfg.Events.Done():
			over = true // after the last events
		case <-r.Context().Done():
			return
		}
	}
}

// streamAllEvents does the same for all daemons, and polls them for news. A position contains the position of each
// daemon, as in a query: a=12&b=34. If a daemon cannot be reached, its events follow later.
func (s *Server) streamAllEvents(here http.Handler, w http.ResponseWriter, r *http.Request, p *peer) {
	limit, err := pageLimit(r)
	query := r.URL.Query()
	positions, bad := url.ParseQuery(cmp.Or(r.Header.Get("Last-Event-ID"), query.Get("after")))
	if bad != nil {
		err = api.Invalid("use the ID of an event of this stream", "the position is invalid: %v", bad)
	}
	if err != nil {
		reply(w, nil, err)
		return
	}
	defer p.conn.yield()()
	out := newEventStream(w)
	for over := false; ; {
		names := []string{""}
		if s.cfg.Others != nil {
			if all, err := s.cfg.Others.Names(r.Context()); err == nil {
				names = all
			}
		}
		now := uint64(time.Now().UnixMicro())
		pages := s.askEvents(here, r, p, names, positions, url.Values{"limit": {strconv.Itoa(limit)}, "group": query["group"]})
		var list []streamedEvent
		more := false
		for i, name := range names {
			page := pages[i]
			if page == nil {
				if !positions.Has(name) { // the stream begins here
					positions.Set(name, strconv.FormatUint(now, 10))
				}
				continue
			}
			more = more || page.More
			positions.Set(name, strconv.FormatUint(page.Next, 10))
			list = appendEvents(list, page)
		}
		slices.SortStableFunc(list, func(a, b streamedEvent) int { return cmp.Compare(a.id, b.id) })
		out.add(list, positions.Encode())
		if !out.send() || over {
			return
		}
		if more {
			continue
		}
		select {
		case <-time.After(max(roundPause, time.Duration(len(names))*roundShare)):
		case <-s.cfg.Events.Done():
			over = true // after the last events
		case <-r.Context().Done():
			return
		}
	}
}

// askEvents gets the events of daemons after the given positions. The page of a daemon without an answer is nil.
func (s *Server) askEvents(here http.Handler, r *http.Request, p *peer, names []string, positions, query url.Values) []*history.Raw {
	pages := make([]*history.Raw, len(names))
	Each(len(names), func(i int) {
		name, q := names[i], maps.Clone(query)
		if at := positions.Get(name); at != "" {
			q.Set("after", at)
		}
		var page history.Raw
		a, err := s.ask(here, r, p, name, "/v1/events?"+q.Encode(), nil)
		if err == nil && a.status == http.StatusOK && json.Unmarshal(a.body.Bytes(), &page) == nil {
			pages[i] = &page
		}
	})
	return pages
}

// Follow streams events of the daemon, or of all daemons. It begins after position, or with the newest events if
// position is empty, and continues with each later event. It calls f with each portion and the position after it. It
// returns the reason for the end of the stream.
func (c *Client) Follow(ctx context.Context, all bool, position string, limit int, group string, f func(list []history.Record, position string) error) error {
	if c.silence != nil {
		return c.silence
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	path := "/v1/events?"
	if all {
		path = "/v1/all/events?"
	}
	q := url.Values{"limit": {strconv.Itoa(limit)}}
	if group != "" {
		q.Set("group", group)
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, c.base+path+q.Encode(), nil)
	if err != nil {
		return fmt.Errorf("admin address %q: %w", c.at, err)
	}
	r.Header.Set("Accept", "text/event-stream")
	if position != "" {
		r.Header.Set("Last-Event-ID", position)
	}
	c.addHeaders(r)
	silent := time.AfterFunc(2*streamPause, func() { cancel(errSilent) })
	defer silent.Stop()
	a, err := c.http.Do(r)
	if err != nil {
		return &UnreachableError{c.at, cmp.Or(context.Cause(ctx), err)}
	}
	defer a.Body.Close()
	if a.StatusCode != http.StatusOK {
		refusal := &api.Error{}
		if json.NewDecoder(a.Body).Decode(refusal) != nil || refusal.Text == "" {
			return fmt.Errorf("%s answered %q; check that this is the admin address of a daemon", c.at, a.Status)
		}
		return refusal
	}
	if !strings.HasPrefix(a.Header.Get("Content-Type"), "text/event-stream") {
		return fmt.Errorf("the daemon at %s cannot stream events; upgrade it", c.at)
	}
	var list []history.Record
	lines := bufio.NewScanner(a.Body)
	lines.Buffer(nil, maxAnswerBytes)
	for next := ""; lines.Scan(); {
		silent.Reset(2 * streamPause)
		switch key, value, _ := strings.Cut(lines.Text(), ": "); {
		case key == "id":
			next = value
		case key == "data":
			var e history.Record
			if err := json.Unmarshal([]byte(value), &e); err != nil {
				return fmt.Errorf("invalid event from %s: %w", c.at, err)
			}
			list = append(list, e)
		case key == "" && value == "" && next != "": // an empty line ends an event
			if err := f(list, next); err != nil {
				return err
			}
			list, next = nil, ""
		}
	}
	return &UnreachableError{c.at, cmp.Or(context.Cause(ctx), lines.Err(), errStreamEnd)}
}
