// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"errors"
	"maps"
	"slices"

	"evensong/internal/proto/access"
	"evensong/internal/proto/data"
)

// A watcher needs the right to its keys as long as it lasts. A change of rights only marks the streams, so its cost
// does not grow with the watchers. The machine judges a marked stream before that stream's next notices.

// watchRefusal returns why a client may not watch keys; nil: it may.
func watchRefusal(p *Pass, st *data.Store, keys data.Keys) error {
	if p.IsStopped(access.Read, st.IsGuarded()) {
		return ErrGuarded
	}
	return p.rights(st).Read(keys)
}

// judgeAgain marks all streams after a change of rights.
func (ws *watchers) judgeAgain() {
	for _, number := range slices.Sorted(maps.Keys(ws.streams)) {
		s := ws.streams[number]
		s.isUnjudged = len(s.watchers) > 0
		ws.markReady(s)
	}
}

// judge cancels the watchers of a stream that have lost their right, and appends their notices. It returns an error if
// the stream must end: its client can log in again, and resume the watchers in a new stream.
func (ws *watchers) judge(notices []Notice, s *watchStream, st *data.Store) ([]Notice, error) {
	ws.work -= len(s.watchers)
	err := s.pass.rights(st).Login()
	if err != nil {
		return nil, err
	}
	s.isUnjudged = false
	for _, id := range slices.Sorted(maps.Keys(s.watchers)) {
		w := s.watchers[id]
		why := watchRefusal(&s.pass, st, w.feed.Keys)
		if why != nil {
			ws.remove(w)
			notices = append(notices, Notice{ID: id, Canceled: true, Refusal: why})
		}
	}
	return notices, nil
}

// IsRefusal reports whether the guard or the roles have refused a call.
func IsRefusal(err error) bool {
	return errors.Is(err, ErrGuarded) || errors.Is(err, data.ErrDenied) || errors.Is(err, data.ErrNoUser) ||
		errors.Is(err, data.ErrLapsed)
}
