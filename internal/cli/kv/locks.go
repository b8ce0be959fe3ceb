// SPDX-License-Identifier: Apache-2.0

package kv

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"evensong/internal/cli"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/update"
	"evensong/internal/shared/dataclient"
	"evensong/internal/shared/termsafe"
)

// This file is "evensong locks" and "evensong lock --break".

// The states of a lock or an election.
const (
	stateHeld    = "held"
	stateBroken  = "broken"  // it passes on when the lease of its last holder has ended
	stateBlocked = "blocked" // a permanent entry has it
)

// A lockInfo is a lock or an election that has entries.
type lockInfo struct {
	Space   string    `json:"space"`
	Kind    string    `json:"kind"` // "lock" or "election"
	Name    string    `json:"name"`
	State   string    `json:"state"`
	Waits   bool      `json:"lock_wait,omitempty"` // the holder cannot start yet, because the data is new
	Holder  entrant   `json:"holder"`
	Waiters []entrant `json:"waiters"` // in the order of their turns
}

// An entrant is a program that has a lock, or waits for it. Its value is the name that the program has chosen.
type entrant struct {
	datajson.Entry
	Host  string    `json:"host,omitempty"`
	Asked time.Time `json:"asked,omitzero"` // when it asked for the lock, by the clock of its host
}

var (
	// defaultName matches the name of a program that has chosen none: see replicated.WithName.
	defaultName = regexp.MustCompile(`^(\S+) process \d+$`)
	// pythonName matches the default name of a Python program. Only Python's keys match pythonKey, so a Go program with
	// the name "worker 3" has no host.
	pythonName = regexp.MustCompile(`^(\S+) \d+$`)
	pythonKey  = regexp.MustCompile(`^[0-9a-f]{32}(@|$)`)
	// keyTime matches the Unix time at the end of an entrant's key.
	keyTime = regexp.MustCompile(`@(\d{1,10})$`)
)

func newEntrant(e datajson.Entry) entrant {
	n := entrant{Entry: e}
	if e.Permanent {
		return n
	}
	if m := keyTime.FindStringSubmatch(e.Key); m != nil {
		seconds, _ := strconv.ParseInt(m[1], 10, 64) // the pattern bounds it
		n.Asked = time.Unix(seconds, 0).UTC()
	}
	if e.Value == nil {
		return n
	}
	name := defaultName
	if pythonKey.MatchString(e.Key) {
		name = pythonName
	}
	if m := name.FindStringSubmatch(text(e.Value)); m != nil {
		n.Host = m[1]
	}
	return n
}

// isStandIn reports whether an entry keeps the place of a broken one.
func isStandIn(e *datajson.Entry) bool {
	return e.TTL > 0 && strings.HasPrefix(e.Key, update.BrokenPrefix)
}

// lock reads the map of a lock or an election. The result is nil if that has no entries.
func (s *Session) lock(ctx context.Context, space, object string) (*lockInfo, error) {
	all, err := s.entries(ctx, datajson.Request{Space: space, Map: object})
	if len(all) == 0 {
		return nil, err
	}
	slices.SortStableFunc(all, func(a, b datajson.Entry) int { return cmp.Compare(a.Version, b.Version) })
	l := &lockInfo{Space: space, State: stateHeld, Holder: newEntrant(all[0]), Waiters: []entrant{}}
	l.Kind, l.Name = splitRoster(object)
	switch {
	case all[0].Permanent:
		l.State = stateBlocked
	case isStandIn(&all[0]):
		l.State = stateBroken
	}
	for _, e := range all[1:] {
		l.Waiters = append(l.Waiters, newEntrant(e))
	}
	return l, nil
}

// splitRoster returns the kind and the name of the lock or election that has this map.
func splitRoster(object string) (kind, name string) {
	if name, ok := strings.CutPrefix(object, update.LeadPrefix); ok {
		return "election", name
	}
	return "lock", strings.TrimPrefix(object, update.LockPrefix)
}

// Locks prints the locks and elections of a space. Without a space, it takes all that the session may read.
func (s *Session) Locks(ctx context.Context, space string, o Output) error {
	spaces := []datajson.Entry{{Space: space}}
	if space == "" {
		var hidden bool
		var err error
		spaces, hidden, err = dataclient.ListSpaces(ctx, s)
		if err != nil {
			return err
		}
		if hidden {
			o.note("the access rules hide other spaces")
		}
	}
	locks := []*lockInfo{}
	for _, sp := range spaces {
		objects, err := s.entries(ctx, datajson.Request{Space: sp.Space})
		if err != nil {
			return err
		}
		for _, object := range objects {
			if object.Machine || !update.HasHolder(object.Map) {
				continue
			}
			l, err := s.lock(ctx, sp.Space, object.Map)
			if err != nil {
				return err
			}
			if l != nil {
				locks = append(locks, l)
			}
		}
	}
	if len(locks) > 0 {
		status, _ := s.Ask(ctx, datajson.Request{Do: datajson.DoStatus}) // the list is of use without it
		for _, l := range locks {
			l.Waits = status.LockWait && l.State == stateHeld
		}
	}
	if o.JSON {
		return o.json(locks)
	}
	_, err := o.Write(lockTable(locks, time.Now()))
	return err
}

func lockTable(locks []*lockInfo, now time.Time) []byte {
	var b bytes.Buffer
	tw := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "SPACE\tKIND\tNAME\tHOLDER\tHOST\tAGE\tWAITERS\tSTATE")
	for _, l := range locks {
		name := cmp.Or(termsafe.Name(l.Name), `""`) // Python allows an empty name
		host, age, state := "-", "-", l.State
		if l.Waits {
			state += "; starts after the wait for new data"
		}
		if l.Holder.Host != "" {
			host = termsafe.Name(l.Holder.Host)
		}
		if !l.Holder.Asked.IsZero() {
			age = max(now.Sub(l.Holder.Asked), 0).Truncate(time.Second).String()
		}
		switch {
		case l.State == stateBroken:
			state += "; passes on in " + timeLeft(l.Holder.TTL)
		case l.State == stateBlocked:
			state += " by a permanent entry; --break deletes it"
		case slices.ContainsFunc(l.Waiters, func(e entrant) bool { return e.Permanent }):
			state += "; a permanent entry will block it"
		}
		fmt.Fprintf(tw, "%s\t%s\t%s\t%s\t%s\t%s\t%d\t%s\n", termsafe.Name(l.Space), l.Kind, name,
			shown(&l.Holder.Entry), host, age, len(l.Waiters), state)
	}
	_ = tw.Flush() // to memory
	return b.Bytes()
}

// Break takes a lock or an election from its holder, and prints the result. object is the name of its map.
func (s *Session) Break(ctx context.Context, space, object string, o Output) error {
	kind, name := splitRoster(object)
	what := fmt.Sprintf("the %s %q", kind, name)
	if strings.Contains(name, "/") {
		return cli.Exit(cli.ExitRefused, fmt.Errorf("%s: a name cannot contain '/'; use another separator, such as '.'", what))
	}
	l, err := s.lock(ctx, space, object)
	var result string
	switch {
	case err != nil:
	case l == nil:
		err = &cli.ExitError{
			Code: cli.ExitFailure, Err: fmt.Errorf("no program has %s in the space %q", what, space),
			Hint: s.elsewhere(ctx, space, object),
		}
	case l.State == stateBroken:
		result = fmt.Sprintf("%s was already taken from %s; it passes on in about %s",
			what, shown(&l.Holder.Entry), timeLeft(l.Holder.TTL))
	case l.State == stateBlocked:
		h := &l.Holder
		_, err = s.Ask(ctx, datajson.Request{Do: datajson.DoDelete, Space: space, Map: object, Key: h.Key, Version: &h.Version})
		result = fmt.Sprintf("deleted the permanent entry %s (%s); %s passes on now", termsafe.Name(h.Key), shown(&h.Entry), what)
	default:
		result, err = s.breakHolder(ctx, object, l, what)
	}
	if err == nil {
		_, err = fmt.Fprintln(o, result)
	}
	return err
}

// elsewhere names the other spaces that have a lock or an election, one on each line. It is only a hint, so it skips
// the spaces that it cannot read.
func (s *Session) elsewhere(ctx context.Context, space, object string) string {
	spaces, _, _ := dataclient.ListSpaces(ctx, s)
	var lines []string
	for _, e := range spaces {
		a, err := s.Ask(ctx, datajson.Request{Do: datajson.DoList, Space: e.Space, Map: object, Limit: 1, Stale: true})
		if a.Outcome == "" { // the daemon does not answer
			break
		}
		if err == nil && len(a.Entries) > 0 && e.Space != space {
			const hint = "the space %q has one; to break that, use --space %s"
			lines = append(lines, fmt.Sprintf(hint, e.Space, shellWord(e.Space)))
		}
	}
	return strings.Join(lines, "\n")
}

// breakHolder breaks the entry of a running program, and describes the result. It never takes a later holder's entry.
func (s *Session) breakHolder(ctx context.Context, object string, l *lockInfo, what string) (string, error) {
	r := datajson.Request{Do: datajson.DoBreak, Space: l.Space, Map: object, Key: l.Holder.Key}
	if _, err := s.Ask(ctx, r); err != nil {
		return "", err
	}
	holder := shown(&l.Holder.Entry)
	after, err := s.lock(ctx, l.Space, object)
	switch {
	case err != nil: // the break is done all the same
		return fmt.Sprintf("took %s from %s; it passes on when the lease has ended", what, holder), nil
	case after == nil || after.Holder.Version != l.Holder.Version:
		return fmt.Sprintf("%s has left %s meanwhile", holder, what), nil
	}
	return fmt.Sprintf("took %s from %s; it passes on in about %s", what, holder, timeLeft(after.Holder.TTL)), nil
}
