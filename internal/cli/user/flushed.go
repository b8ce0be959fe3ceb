// SPDX-License-Identifier: Apache-2.0

package user

import (
	"fmt"
	"slices"

	"evensong/client"
	"evensong/internal/cli"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/flush"
	"evensong/internal/shared/termsafe"
)

// maxRemembered bounds the views of each group, and the unmatched answers, in a flushDetector. It forgets the oldest.
const maxRemembered = 256

// flushDetector recognizes groups whose members use flush. A session without flush blocks their next view, and with it
// all their senders. The message type alone proves nothing, because plain groups may use any type. So a member must
// send a FLUSH_OK with the ID of a view that this session has received. The zero value is ready.
type flushDetector struct {
	groups map[string]*groupViews
	early  []*client.Message // a FLUSH_OK can overtake its view
}

// groupViews describes the views of a group since the session has joined it.
type groupViews struct {
	ids      []evs.ViewID
	members  []string // of the last view
	detected bool
}

// detects takes each event of the session, and reports whether it is the first proof that its group uses flush.
func (d *flushDetector) detects(ev client.Event) bool {
	switch ev := ev.(type) {
	case *client.View:
		if d.groups == nil {
			d.groups = map[string]*groupViews{}
		}
		g := d.groups[ev.Group]
		if g == nil {
			g = &groupViews{}
			d.groups[ev.Group] = g
		}
		g.ids = appendRecent(g.ids, evs.ViewID(ev.ID))
		g.members = ev.Members
		return slices.ContainsFunc(d.early, d.match)
	case *client.Message:
		if len(ev.Groups) != 1 || !flush.LooksLikeOK(flush.Service(ev.Service), ev.Type, ev.Data) {
			return false
		}
		if d.match(ev) {
			return true
		}
		d.early = appendRecent(d.early, ev)
	case *client.SelfLeave:
		delete(d.groups, ev.Group)
	}
	return false
}

// match marks the group of m if m is the first answer of a member for a known view, and reports whether it did.
func (d *flushDetector) match(m *client.Message) bool {
	g := d.groups[m.GroupName()]
	if g == nil || g.detected || !slices.Contains(g.members, m.Sender) {
		return false
	}
	g.detected = slices.ContainsFunc(g.ids, func(id evs.ViewID) bool { return flush.NamesView(m.Data, id) })
	return g.detected
}

func appendRecent[T any](list []T, item T) []T {
	if len(list) == maxRemembered {
		list = list[1:]
	}
	return append(list, item)
}

// usesFlush says why a session without flush must leave a group.
func usesFlush(group string) string {
	return fmt.Sprintf("group %s uses flush (view synchrony), and a member without flush blocks all its senders",
		termsafe.Name(group))
}

// cannotStay is the error with which a command leaves a group that uses flush.
func cannotStay(group string) error {
	return &cli.ExitError{
		Code: cli.ExitUsage,
		Err:  fmt.Errorf("%s, so this command has left", usesFlush(group)),
		Hint: `list the members with "evensong groups NAME". To see messages, join with "evensong user --flush", ` +
			"or log them in Apply if the members run a vsync.Replica",
	}
}

// warnOfFlush lets "evensong user" stay in the group, because that command makes only the requests of its user.
func (s *session) warnOfFlush(group string) error {
	s.scr.complain(usesFlush(group) + `; leave it with l, and use "evensong user --flush"`)
	return nil
}
