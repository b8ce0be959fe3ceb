// SPDX-License-Identifier: Apache-2.0

package access

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// Point is a point of decision.
type Point uint8

// The points.
const (
	// Open: a client that has passed its authentication methods wants a session. It has no group.
	Open Point = iota
	// Join and Leave of a group.
	Join
	Leave
	// Send: a message to a private name, which replaces the group.
	Send
	// Multicast: a message to a group.
	Multicast
	// See: to learn that a group exists and who its members are, without being one of them.
	See
	// Evict: to remove another member from a group. Rules about Multicast decide about it, too, unless a rule names
	// Evict (Rules.namesEvict).
	Evict
	// Read and Change: the replicated data of a space, which replaces the group. If there are rules, they are refused
	// unless a rule allows them: rules that are older than the data must not open it.
	Read
	Change
	// NumPoints is the number of points.
	NumPoints = int(Change) + 1
)

var pointNames = [NumPoints]string{"open", "join", "leave", "send", "multicast", "see", "evict", "read", "change"}

// String is the word by which rules call the point.
func (p Point) String() string {
	if int(p) < NumPoints {
		return pointNames[p]
	}
	return fmt.Sprintf("Point(%d)", uint8(p))
}

// PointNames are the words for the points in their order.
func PointNames() []string { return slices.Clone(pointNames[:]) }

// ParsePoint is the point that a word names.
func ParsePoint(word string) (Point, bool) {
	i := slices.Index(pointNames[:], word)
	return Point(max(i, 0)), i >= 0
}

// ofSpace reports whether the point concerns a space of replicated data.
func (p Point) ofSpace() bool { return p == Read || p == Change }

// Points is a set of points.
type Points uint16

const (
	// AllPoints has every point except those of spaces: "allow all" means this set.
	AllPoints = Points(1<<Read - 1)
	// SpacePoints are the points of replicated data. "deny all" means both sets.
	SpacePoints = Points(1<<Read | 1<<Change)
)

// PointsOf is the set of the given points.
func PointsOf(ps ...Point) (s Points) {
	for _, p := range ps {
		s |= 1 << p
	}
	return s
}

// Has reports whether p is in s.
func (s Points) Has(p Point) bool { return s&(1<<p) != 0 }

// String lists the words, "all" for AllPoints with or without SpacePoints.
func (s Points) String() string {
	if s&^SpacePoints == AllPoints {
		return "all"
	}
	var words []string
	for p := range Point(NumPoints) {
		if s.Has(p) {
			words = append(words, p.String())
		}
	}
	return strings.Join(words, " ")
}

// Principal has the known facts about a client. The zero value is an unknown client on a Unix socket.
type Principal struct {
	// User is the client's private name. The client chose it: it is unique at its daemon, but proves nothing.
	User string
	// Addr is the client's address; invalid for a Unix socket.
	Addr netip.Addr
	// Methods are the authentication methods that it has passed, in the order in which they ran.
	Methods []string
	// Name is the name proved by the last of them, the user of PWORD; empty if none proved a name.
	Name string
	// Cert is the name in the client's TLS certificate, signed by one of our authorities; empty if there is none.
	Cert string
	// UID is the user of the operating system at the other end of a Unix socket. HasUID says that the system reported
	// it.
	UID    uint32
	HasUID bool
	// IsOnDaemonHost says that a daemon of the cluster runs at Addr. HasPassedCheck says that the client has passed a
	// certificate, the password file or the method IP. Only IsTrusted reads them.
	IsOnDaemonHost, HasPassedCheck bool
}

// From is one origin of clients: a network, or the Unix sockets. The zero value matches no client.
type From struct {
	Unix bool
	Net  netip.Prefix
}

func (f From) match(p *Principal) bool {
	if !p.Addr.IsValid() {
		return f.Unix
	}
	return f.Net.IsValid() && f.Net.Contains(p.Addr.Unmap().WithZone(""))
}

// UIDs is a range of users of the operating system, including both ends.
type UIDs struct{ Low, High uint32 }

// Rule is one line. Its conditions are lists, of which one entry must match; an empty list always holds. A rule with a
// Group or a Space decides only at points that have one.
type Rule struct {
	Allow  bool
	Points Points
	User   []Pattern // private name
	From   []From
	Method []string  // one that the client has passed
	Name   []Pattern // a proved name; a client without one never matches
	Cert   []Pattern // the name in a certificate; a client without one never matches
	UID    []UIDs    // a client with an unknown user never matches
	Group  []Pattern // group, or the private name that a Send goes to
	Space  []Pattern // space of replicated data
	// Where is its place in a file, for operators: "spread.conf:12". Text is the rule as written.
	Where, Text string
}

// String is "spread.conf:12: deny join group=chat*".
func (r *Rule) String() string {
	if r.Where == "" {
		return r.Text
	}
	return r.Where + ": " + r.Text
}

// names returns the patterns for the names at a point. ok is false if the rule does not decide there.
func (r *Rule) names(at Point) (patterns []Pattern, ok bool) {
	patterns, other := r.Group, r.Space
	if at.ofSpace() {
		patterns, other = r.Space, r.Group
	}
	if at == Open {
		return nil, len(r.Group)+len(r.Space) == 0
	}
	return patterns, len(patterns) > 0 || len(other) == 0
}

// concerns reports whether all conditions hold that do not depend on a group or a space.
func (r *Rule) concerns(p *Principal) bool {
	if len(r.User) > 0 && !matchAny(r.User, p.User) {
		return false
	}
	if len(r.From) > 0 && !slices.ContainsFunc(r.From, func(f From) bool { return f.match(p) }) {
		return false
	}
	if len(r.Method) > 0 && !slices.ContainsFunc(r.Method, func(m string) bool { return slices.Contains(p.Methods, m) }) {
		return false
	}
	if len(r.Name) > 0 && (p.Name == "" || !matchAny(r.Name, p.Name)) {
		return false
	}
	if len(r.Cert) > 0 && (p.Cert == "" || !matchAny(r.Cert, p.Cert)) {
		return false
	}
	if len(r.UID) > 0 && !(p.HasUID && slices.ContainsFunc(r.UID, func(u UIDs) bool { return u.Low <= p.UID && p.UID <= u.High })) {
		return false
	}
	return true
}

// MaxRules bounds a list of rules: a session keeps up to two bytes for each rule and point. The reader of a list must
// reject more.
const MaxRules = 1000

// Rules is a list of rules and the default if none matches. Do not modify it while it is in use.
type Rules struct {
	List []Rule // at most MaxRules
	Deny bool   // the default is to refuse; otherwise to permit, except for Read and Change
}

// namesEvict reports whether a rule names Evict, not only all points.
func (r *Rules) namesEvict() bool {
	for i := range r.List {
		if p := r.List[i].Points; p.Has(Evict) && p&AllPoints != AllPoints {
			return true
		}
	}
	return false
}

// Empty reports whether there is neither a rule nor a default that refuses. A nil *Rules is empty.
func (r *Rules) Empty() bool { return r == nil || len(r.List) == 0 && !r.Deny }
