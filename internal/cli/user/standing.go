// SPDX-License-Identifier: Apache-2.0

package user

import (
	"errors"
	"fmt"
	"sync"

	"evensong/client"
	"evensong/internal/shared/termsafe"
	"evensong/vsync"
)

// standing is the membership of a session in a group, as far as the user can know it.
type standing uint8

const (
	outside standing = iota // no join requested, or left
	joining                 // join requested, and no view received
	inside                  // a view was seen
	leaving                 // leave requested, and not confirmed
)

// A roll tracks the groups of a session, because a daemon does not answer a leave without membership. The goroutines
// that send requests and receive events both use it. The zero value is ready.
type roll struct {
	mu    sync.Mutex
	names map[string]*entry
}

type entry struct {
	standing standing
	leaves   int // requests that the daemon has neither confirmed nor refused
}

func (r *roll) of(group string) standing {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e := r.names[group]; e != nil {
		return e.standing
	}
	return outside
}

// change applies f to a group's entry.
func (r *roll) change(group string, f func(*entry)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.names[group]
	if e == nil {
		if r.names == nil {
			r.names = map[string]*entry{}
		}
		e = &entry{}
		r.names[group] = e
	}
	if f(e); *e == (entry{}) {
		delete(r.names, group)
	}
}

// joins records a requested join.
func (r *roll) joins(group string, ask func() error) error {
	return r.asks("join", group, ask, func(e *entry) {
		if e.standing != inside {
			e.standing = joining
		}
	})
}

// leaves records a requested leave.
func (r *roll) leaves(group string, ask func() error) error {
	return r.asks("leave", group, ask, func(e *entry) { e.standing, e.leaves = leaving, e.leaves+1 })
}

// asks records a request before it sends it, because the answer can arrive before ask returns. It undoes the record if
// ask fails.
func (r *roll) asks(verb, group string, ask func() error, note func(*entry)) error {
	var before entry
	r.change(group, func(e *entry) {
		before = *e
		note(e)
	})
	err := ask()
	if err != nil {
		r.change(group, func(e *entry) { *e = before })
	}
	return r.plainly(verb, group, err)
}

// view records a view of the group.
func (r *roll) view(group string) {
	r.change(group, func(e *entry) {
		if e.standing != leaving {
			e.standing = inside
		}
	})
}

// left records that the session has left a group. A later request to join stays pending.
func (r *roll) left(group string, evicted bool) {
	r.change(group, func(e *entry) {
		asked := e.leaves > 0
		e.leaves = max(0, e.leaves-1)
		if evicted || !asked || e.standing == leaving && e.leaves == 0 {
			e.standing = outside
		}
	})
}

// rejected records requests that the access rules refused.
func (r *roll) rejected(ev *client.Rejected) {
	for _, group := range ev.Groups {
		switch ev.Request {
		case client.RequestJoin:
			r.change(group, func(e *entry) { *e = entry{} }) // a later leave has no effect, and gets no answer
		case client.RequestLeave:
			r.change(group, func(e *entry) { e.standing, e.leaves = inside, max(0, e.leaves-1) })
		}
	}
}

// saw records the change of membership in an event.
func (r *roll) saw(ev client.Event) {
	switch ev := ev.(type) {
	case *client.View:
		r.view(ev.Group)
	case *client.SelfLeave:
		r.left(ev.Group, ev.Detail == client.DetailEvicted)
	case *client.Rejected:
		r.rejected(ev)
	}
}

// sawFlush is like saw, with view synchrony.
func (r *roll) sawFlush(ev vsync.Event) {
	switch ev := ev.(type) {
	case *vsync.View:
		r.view(ev.Group)
	case *vsync.SelfLeave:
		r.left(ev.Group, ev.Evicted)
	case *vsync.Rejected:
		r.rejected(&ev.Rejected)
	}
}

// notMember is the answer to a user who has not joined the group.
func notMember(group string) mistake {
	return mistake("you are not a member of " + termsafe.Name(group))
}

// isLeaving is the answer to a user who has already requested to leave the group.
func isLeaving(group string) mistake {
	return mistake("you have already asked to leave " + termsafe.Name(group))
}

// isAboutMembership reports whether package vsync has refused a request because of the session's place in the group.
func isAboutMembership(e *client.Error) bool {
	return e.Code == vsync.ErrIllegalGroup && e.Reason == "membership"
}

// plainly explains a refusal of view synchrony to the user of a command. The library's text lists all possible reasons.
// verb is the command.
func (r *roll) plainly(verb, group string, err error) error {
	said, _ := errors.AsType[*client.Error](err)
	name := termsafe.Name(group)
	switch {
	case said == nil:
	case said.Code == vsync.ErrIllegalState && verb == "flush":
		return mistake(fmt.Sprintf("%s: nothing to flush, because no view change is announced, or you have already flushed", name))
	case said.Code == vsync.ErrIllegalState:
		return mistake(fmt.Sprintf("%s: you have flushed; wait for the next view before you send", name))
	case !isAboutMembership(said):
	case verb == "join":
		switch r.of(group) {
		case joining:
			return mistake(fmt.Sprintf("you have already asked to join %s; wait for its first view", name))
		case inside:
			return mistake(fmt.Sprintf("you are already a member of %s", name))
		case leaving:
			return mistake(fmt.Sprintf("you have already asked to leave %s; join it again when you have left", name))
		}
	default:
		switch r.of(group) {
		case outside:
			return notMember(group)
		case joining:
			return mistake(fmt.Sprintf("you are not a member of %s yet; wait for its first view", name))
		case leaving:
			return isLeaving(group)
		}
	}
	return err
}
