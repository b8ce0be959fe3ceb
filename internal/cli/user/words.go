// SPDX-License-Identifier: Apache-2.0

package user

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode/utf8"

	"evensong/client"
	"evensong/internal/cli"
	"evensong/internal/shared/amount"
	"evensong/internal/shared/termsafe"
)

// maxShownMembers and maxShownBytes limit the text of one event. The text ends with the number of omitted members or
// bytes.
const (
	maxShownMembers = 50
	maxShownBytes   = 2048
)

// A narrator describes the events of one session. It keeps the last view of each group, because whyNetwork compares two
// views. me is the session's private group. Methods must not be called concurrently.
type narrator struct {
	me   string
	last map[string]*client.View
	// brief omits the IDs of views, and the members that came from the same view.
	brief bool
}

// tell describes an event, without a newline at the end.
func (n *narrator) tell(ev client.Event) string {
	text := ""
	switch v := ev.(type) {
	case *client.View:
		text = summary(v, n.me, n.last[v.Group])
		if !n.brief {
			text += origin(v, n.me)
		}
	case *client.Transition:
		if text = describe(ev, n.me); n.brief {
			text = termsafe.Name(v.Group) + ": members are unreachable; the next view follows"
		}
	default:
		text = describe(ev, n.me)
	}
	n.remember(ev)
	return text
}

// remember stores the views of an event that the narrator does not describe.
func (n *narrator) remember(ev client.Event) {
	switch ev := ev.(type) {
	case *client.View:
		if n.last == nil {
			n.last = map[string]*client.View{}
		}
		n.last[ev.Group] = ev
	case *client.SelfLeave:
		delete(n.last, ev.Group)
	case *client.Moved:
		if n.me != ev.PrivateGroup { // a talk has set it under its lock, for its other goroutine
			n.me = ev.PrivateGroup
		}
		n.last = nil // the views of another member
	}
}

// describe returns the text for an event other than a view. me is the session's private group.
func describe(ev client.Event, me string) string {
	switch ev := ev.(type) {
	case *client.Message:
		return describeMessage(ev)
	case *client.Transition:
		return fmt.Sprintf("%s: members are unreachable; until the next view, Safe counts only for the reachable members (id %v)",
			termsafe.Name(ev.Group), ev.ID)
	case *client.SelfLeave:
		return fmt.Sprintf("you left %s", termsafe.Name(ev.Group))
	case *client.Rejected:
		what := ev.Request.String()
		if ev.Request == client.RequestMulticast {
			what = fmt.Sprintf("%v message of type %d, %s,", ev.Service, ev.Type, amount.Of(len(ev.Data), "byte"))
		}
		return fmt.Sprintf("refused by the daemon's access rules: %s to %s", what, destinations(ev.Groups))
	case *client.Peers:
		if len(ev.List) == 0 {
			return "no other daemon is available if this one stops"
		}
		names := make([]string, len(ev.List))
		for i, d := range ev.List {
			names[i] = d.Name
		}
		return daemonList(names, "is", "are") + " available if this one stops"
	case *client.PrimaryChange:
		return describePrimary(ev.Primary)
	case *client.Lost:
		return fmt.Sprintf("the session with %s is lost (%s); connecting to another daemon", termsafe.Name(ev.Address),
			termsafe.Escape(whyLost(ev.Err)))
	case *client.Moved:
		return fmt.Sprintf("connected to %s as %s", termsafe.Name(ev.Address), termsafe.Name(ev.PrivateGroup))
	}
	panic(fmt.Sprintf("user: unknown event %T", ev))
}

// whyLost returns the reason for the end of a session, without the operation and the code that all such errors have.
func whyLost(err error) string {
	e, ok := errors.AsType[*client.Error](err)
	if !ok {
		return err.Error()
	}
	reason := client.Error{Detail: e.Detail, Err: e.Err}
	if reason.Detail != "" && errors.Is(e.Err, io.EOF) {
		reason.Err = nil
	}
	return cli.Sentence(&reason)
}

func describePrimary(p client.Primary) string {
	switch p {
	case client.PrimaryYes:
		return "primary: the majority of the configured daemons is connected"
	case client.PrimaryNo:
		return "not primary: this side of the network split has no majority of the configured daemons"
	}
	return "the daemons have no PrimaryRule"
}

func describeMessage(m *client.Message) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s to %s (%v, type %d, %s", termsafe.Name(m.Sender), destinations(m.Groups), m.Service, m.Type, amount.Of(len(m.Data), "byte"))
	if m.EndianMismatch {
		b.WriteString(", the sender uses a different byte order")
	}
	b.WriteString(")")
	b.WriteString(describeData(m.Data))
	return b.String()
}

// describeData returns ": " and the text of a message. Several lines are indented below. It is empty for an empty
// message.
func describeData(data []byte) string {
	if len(data) == 0 {
		return ""
	}
	var b strings.Builder
	shown := data
	if len(shown) > maxShownBytes {
		shown = shown[:maxShownBytes]
		for len(shown) > 0 && !utf8.Valid(shown) && utf8.Valid(data) {
			shown = shown[:len(shown)-1] // do not cut a character in two
		}
	}
	text := strings.TrimSuffix(string(shown), "\n")
	switch {
	case !termsafe.IsText(text):
		b.WriteString(": " + strconv.Quote(text))
	case strings.Contains(text, "\n"):
		b.WriteString(":")
		for line := range strings.SplitSeq(text, "\n") {
			b.WriteString("\n    " + line)
		}
	default:
		b.WriteString(": " + text)
	}
	if left := len(data) - len(shown); left > 0 {
		fmt.Fprintf(&b, " ... and %s more", amount.Of(left, "byte"))
	}
	return b.String()
}

// summary describes a view: what has changed, and the members.
func summary(v *client.View, me string, before *client.View) string {
	var b strings.Builder
	fmt.Fprintf(&b, "view of %s: ", termsafe.Name(v.Group))
	b.WriteString(whyView(v, me, before))
	fmt.Fprintf(&b, "; %s: %s", amount.Of(len(v.Members), "member"), memberList(v.Members, me))
	if rank := v.Rank(me); rank >= 0 {
		fmt.Fprintf(&b, "; you are number %d", rank+1)
	}
	return b.String()
}

// origin returns the whole ID of a view, and after a change between daemons the members that came from the same view.
// The last number of the ID alone would decrease after such a change.
func origin(v *client.View, me string) string {
	var b strings.Builder
	fmt.Fprintf(&b, " (id %v)", v.ID)
	if v.Cause == client.CausedByNetwork {
		for i, set := range v.VSSets {
			whence := "came from a different view (OTHER)"
			if i == v.Mine {
				whence = "came with you (LOCAL)"
			}
			fmt.Fprintf(&b, "\n    %s: %s", whence, memberList(set, me))
		}
	}
	return b.String()
}

func whoIs(member, me string) string {
	if member == me {
		return "you"
	}
	return termsafe.Name(member)
}

func memberList(members []string, me string) string {
	var parts []string
	for _, m := range members[:min(len(members), maxShownMembers)] {
		if m == me {
			m += " (you)"
		}
		parts = append(parts, termsafe.Name(m))
	}
	s := strings.Join(parts, ", ")
	if left := len(members) - maxShownMembers; left > 0 {
		s += fmt.Sprintf(" and %d more", left)
	}
	return s
}

func destinations(groups []string) string {
	if len(groups) == 0 {
		return "nobody"
	}
	var parts []string
	for _, g := range groups {
		parts = append(parts, termsafe.Name(g))
	}
	return strings.Join(parts, ", ")
}
