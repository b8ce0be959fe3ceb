// SPDX-License-Identifier: Apache-2.0

package user

import (
	"fmt"
	"slices"
	"strings"

	"evensong/client"
	"evensong/internal/shared/amount"
	"evensong/internal/shared/termsafe"
)

// whyView returns the reason for a view.
func whyView(v *client.View, me string, before *client.View) string {
	// In the Evensong protocol, the daemon says why a member has left.
	detail := ""
	if s := v.Detail.String(); s != "" && v.Detail != client.DetailAsked {
		detail = " (" + s + ")"
	}
	switch v.Cause {
	case client.CausedByJoin:
		return whoIs(v.Joined, me) + " joined"
	case client.CausedByLeave:
		return whoIs(v.Left, me) + " left" + detail
	case client.CausedByDisconnect:
		return whoIs(v.Disconnected, me) + " disconnected" + detail
	case client.CausedByNetwork:
		return whyNetwork(v, me, before)
	}
	return v.Cause.String() // a cause that a later protocol may add
}

// whyNetwork explains a view after a change between daemons. It compares the view with the previous one: it names lost
// and new daemons, and says whether this member is in a minority. Without a previous view, it only says that the
// daemons changed.
func whyNetwork(v *client.View, me string, before *client.View) string {
	if before == nil {
		if s := networkDetail(v.Detail); s != "" {
			return s
		}
		return "daemons were disconnected or reconnected"
	}
	gone, fresh := without(before.Members, v.Members), without(v.Members, before.Members)
	kept := len(before.Members) - len(gone)
	var parts []string
	if daemons := without(daemonsOf(gone), daemonsOf(v.Members)); len(daemons) > 0 {
		parts = append(parts, lostText(daemons, v.Detail))
	}
	if daemons := without(daemonsOf(fresh), daemonsOf(before.Members)); len(daemons) > 0 {
		parts = append(parts, daemonList(daemons, "is", "are")+" connected now")
	}
	if len(parts) == 0 {
		parts = append(parts, "the membership of the daemons changed")
	}
	if len(gone) > 0 && v.Rank(me) >= 0 {
		// The vs set can be smaller than kept: a daemon that has paused reaches the same view through other views.
		switch total := len(before.Members); {
		case 2*kept < total:
			former := amount.Of(total, "member")
			parts = append(parts, fmt.Sprintf("you are in the minority: %d of the former %s", kept, former))
		case 2*kept == total:
			parts = append(parts, fmt.Sprintf("you are in one half of the former %s", amount.Of(total, "member")))
		}
	}
	return strings.Join(parts, "; ")
}

// networkDetail returns the text of a detail about daemons. It is empty for other details.
func networkDetail(d client.Detail) string {
	switch d {
	case client.DetailGoodbye, client.DetailVanished, client.DetailLeftOut, client.DetailMet:
		return d.String()
	}
	return ""
}

// lostText says how daemons were lost, as far as the session's daemon knows.
func lostText(daemons []string, d client.Detail) string {
	switch d {
	case client.DetailGoodbye:
		return daemonList(daemons, "has", "have") + " shut down"
	case client.DetailVanished:
		return daemonList(daemons, "has", "have") + " stopped responding (crashed or unreachable)"
	case client.DetailLeftOut:
		return daemonList(daemons, "was", "were") + " excluded (cannot exchange messages with all other daemons)"
	}
	return daemonList(daemons, "was", "were") + " lost (stopped, crashed or unreachable)"
}

// daemonsOf returns the daemons of private groups ("#name#daemon"), sorted and without duplicates.
func daemonsOf(members []string) []string {
	var daemons []string
	for _, m := range members {
		_, daemon, ok := strings.Cut(strings.TrimPrefix(m, "#"), "#")
		if ok {
			daemons = append(daemons, daemon)
		}
	}
	slices.Sort(daemons)
	return slices.Compact(daemons)
}

// without returns the elements of a that are not in b.
func without(a, b []string) []string {
	return slices.DeleteFunc(slices.Clone(a), func(s string) bool { return slices.Contains(b, s) })
}

// daemonList returns a text such as "daemon c was" or "daemons b and c were".
func daemonList(daemons []string, one, several string) string {
	shown := make([]string, len(daemons))
	for i, d := range daemons {
		shown[i] = termsafe.Name(d)
	}
	if n := len(shown); n > maxShownMembers {
		shown = append(shown[:maxShownMembers], fmt.Sprintf("%d more", n-maxShownMembers))
	}
	if len(shown) == 1 {
		return "daemon " + shown[0] + " " + one
	}
	return "daemons " + strings.Join(shown[:len(shown)-1], ", ") + " and " + shown[len(shown)-1] + " " + several
}
