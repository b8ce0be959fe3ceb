// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strconv"
	"strings"

	"evensong/internal/cli"
	"evensong/internal/cli/kv"
	store "evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
	"evensong/internal/shared/termsafe"
)

// A Target is a session with a daemon that accepts entries.
type Target interface {
	Session
	AskAll(ctx context.Context, requests iter.Seq[datajson.Request], done func(*datajson.Request, *datajson.Answer) error) error
}

// ImportOptions are the options of an import.
type ImportOptions struct {
	File    string // its name, for messages
	Space   string // to restore into; of a file with all spaces, the only one to restore. Empty: as in the file
	Replace bool   // entries that have another value
	Keep    bool   // these entries as they are
	Exact   bool   // replace whole spaces
	Edited  bool   // the file was edited, so its checksum does not count

	WithoutUsers bool // leave etcd's users and roles as they are

	EmptySpace bool      // the user has given an empty --space, probably from an unset variable
	Notes      io.Writer // takes the warning about that
}

// shownEntries is the most entries that a message names.
const shownEntries = 5

// restore is the import of one space.
type restore struct {
	*space
	present  []state        // of the lines
	count    []int64        // of counters that are present
	versions map[int]uint64 // of counters to write, by line
	differ   []int          // lines whose entries are present with another value
	onlyTTL  int            // how many of these differ only in having a time to live
	same     int
	written  int
	replaced int
	late     []string // entries that another program has changed meanwhile
	kept     []string // entries and state machines that differ, and stay
	freed    int64    // size of the entries that the import replaces

	older bool                // the daemon is of 0.1.0
	found map[string]*machine // state machines of the space that the file has, too

	before  storeFound // see store.go
	lifted  int64      // see liftedRevision; zero: the file has none of etcd's keys
	after   int64      // revision of the store
	granted int        // leases
}

// state compares an entry of the space with the entry of the file.
type state uint8

const (
	absent state = iota
	same
	different
)

// Import restores a backup by ordinary updates. It reads the whole file first, and compares it with the spaces. So it
// can be repeated: present entries stay unchanged.
func Import(ctx context.Context, t Target, in io.Reader, o ImportOptions, out io.Writer) error {
	b, err := read(in, o.Edited)
	if err == nil && o.Exact && b.cut {
		err = errors.New(`the file may be truncated, and --exact would delete the rest; if it is whole, add the last line {"entries":0}`)
	}
	if err != nil {
		return Unreadable(o.File, err)
	}
	return b.restore(ctx, t, o, out)
}

// Unreadable returns the error for a file that an import cannot use.
func Unreadable(file string, err error) error {
	return fail(cli.ExitFailure, "cannot import %s, so nothing was changed: %w", file, err)
}

// restore imports the spaces, with etcd's users and roles.
func (b *backup) restore(ctx context.Context, t Target, o ImportOptions, out io.Writer) error {
	err := b.choose(o.Space)
	for i := 0; err == nil && i < len(b.spaces); i++ {
		err = b.spaces[i].fit()
	}
	if err != nil {
		return Unreadable(o.File, err)
	}
	if o.EmptySpace && b.all {
		return fail(cli.ExitUsage, "%w, or omit --space to import all spaces of the file", kv.ErrEmptySpace)
	}
	if o.EmptySpace { // 0.1.0 accepts this
		fmt.Fprintf(o.Notes, "warning: --space is empty, so the command uses the space %q of the file\n",
			cmp.Or(b.spaces[0].name, datajson.DefaultSpace))
	}
	users, err := b.planUsers(ctx, t, o)
	if err != nil {
		return err
	}
	var incomplete error
	if o.Exact {
		err = b.importExact(ctx, t, users, out)
	} else {
		incomplete, err = b.merge(ctx, t, users, o, out)
	}
	if err == nil {
		err = users.finish(ctx, t, out)
	}
	return cmp.Or(users.explain(err), incomplete)
}

// plan compares all spaces with the file, and returns the imports that can succeed.
func (b *backup) plan(ctx context.Context, t Target, o ImportOptions) (all []*restore, err error) {
	older, err := b.checkDaemon(ctx, t)
	if err != nil {
		return nil, err
	}
	for _, s := range b.spaces {
		n := len(s.lines)
		r := &restore{space: s, present: make([]state, n), count: make([]int64, n), versions: map[int]uint64{}, older: older}
		err := r.compare(ctx, t)
		switch {
		case err != nil || o.Replace:
		case o.Keep:
			r.keep()
		default:
			err = r.conflicts()
		}
		if err != nil {
			return nil, err
		}
		if s.hasKeys() {
			r.lifted, err = s.liftedRevision(ctx, t)
			if err != nil {
				return nil, unchanged(err)
			}
		}
		all = append(all, r)
	}
	return all, checkRoom(ctx, t, all)
}

// merge adds the entries of the file to the spaces. incomplete names the entries that other programs have changed.
func (b *backup) merge(ctx context.Context, t Target, users *usersPlan, o ImportOptions, out io.Writer) (
	incomplete, err error,
) {
	all, err := b.plan(ctx, t, o)
	if err != nil {
		return nil, err
	}
	for _, r := range all {
		machines := 0
		err = users.begin(ctx, t, r.name)
		if err == nil {
			machines, err = r.writeMachines(ctx, t)
		}
		if err == nil {
			err = r.writeStore(ctx, t, o.Replace)
		}
		if err == nil {
			err = r.write(ctx, t)
		}
		if err != nil {
			return nil, r.interrupted(err)
		}
		_, err = fmt.Fprintln(out, r.summary(machines))
		if err != nil {
			return nil, err
		}
		incomplete = errors.Join(incomplete, r.incomplete())
	}
	if incomplete != nil {
		return fail(cli.ExitFailure, "%w", incomplete), nil
	}
	return nil, nil
}

// checkDaemon reports whether the daemon is of 0.1.0. That is an error if the file needs rules 2.
func (b *backup) checkDaemon(ctx context.Context, t Target) (older bool, err error) {
	if len(b.spaces) > 0 {
		older, err = kv.IsOlder(ctx, t, b.spaces[0].name)
	}
	for _, s := range b.spaces {
		expires := func(l datajson.Line) bool { return l.TTL > 0 }
		if older && (s.revision != 0 || slices.ContainsFunc(s.lines, expires)) {
			return true, fail(cli.ExitRefused, "nothing was changed: this daemon runs an older release, "+
				"which has no times to live and no keys of etcd; upgrade the daemons")
		}
	}
	return older, err
}

// choose applies ImportOptions.Space.
func (b *backup) choose(name string) error {
	switch {
	case name == "":
	case !b.all:
		b.spaces[0].name = name
	case !b.named[name]:
		return fmt.Errorf("it has no space %q; with a file of all spaces, --space chooses one of them", name)
	default:
		b.spaces = slices.DeleteFunc(b.spaces, func(s *space) bool { return s.name != name })
		b.chosen = true
	}
	return nil
}

// conflicts returns an error if the import would replace an entry or a state machine.
func (r *restore) conflicts() error {
	if len(r.differ) > 0 {
		return fail(cli.ExitRefused, "nothing was changed: %s of the space %q would get %s: %s\nto replace them, add --replace\nto keep them and import the others, add --keep", Entries(len(r.differ)), r.name, r.difference(), r.names())
	}
	for _, m := range r.machines {
		if r.replaces(m) {
			return fail(cli.ExitRefused, "nothing was changed: the state machine %q of the space %q has another state\n"+
				"to replace it, stop its programs and add --replace; to keep it, add --keep", m.name, r.name)
		}
	}
	return nil
}

// replaces reports whether the import of a state machine would replace a whole one with another state.
func (r *restore) replaces(m *machine) bool {
	old := r.found[m.name]
	return old != nil && !errors.Is(old.damage, errPartial) && !old.equal(m)
}

// keep leaves out the entries and state machines that differ.
func (r *restore) keep() {
	r.freed = 0
	for _, i := range r.differ {
		r.present[i] = same
		r.kept = append(r.kept, name(&r.lines[i]))
	}
	r.machines = slices.DeleteFunc(r.machines, func(m *machine) bool {
		if r.replaces(m) {
			r.kept = append(r.kept, termsafe.Name(m.name))
		}
		return r.replaces(m)
	})
}

// summary says what the import has written.
func (r *restore) summary(machines int) string {
	text := fmt.Sprintf("imported %s into the space %q", contents(r.written, machines), r.name)
	if r.replaced > 0 {
		text += fmt.Sprintf("; %d of them had %s", r.replaced, r.difference())
	}
	if r.same > 0 {
		text += fmt.Sprintf("; %s did not differ", Entries(r.same))
	}
	if len(r.kept) > 0 {
		text += fmt.Sprintf("; kept %d with %s: %s", len(r.kept), r.difference(), list(r.kept, len(r.kept)))
	}
	return text + r.storeSummary()
}

// incomplete returns an error if the space differs from the backup after the import.
func (r *restore) incomplete() error {
	if len(r.late) == 0 {
		return nil
	}
	return fmt.Errorf("other programs have changed %s meanwhile: %s\nto compare them with the backup, repeat the command; --replace sets them to its values", Entries(len(r.late)), list(r.late, len(r.late)))
}

// compare finds the entries of the file that are in the space.
func (r *restore) compare(ctx context.Context, t Target) error {
	stored := storedMachines{}
	r.before.leases = map[int64]bool{}
	q := datajson.Request{Space: r.name, Machines: len(r.machines) > 0}
	outcome, err := pages(ctx, t, q, func(a *datajson.Answer) error {
		for line := range bytes.Lines(a.Lines) {
			l, err := datajson.ParseLine(line)
			if err != nil {
				return fail(cli.ExitFailure, "the daemon's answer is invalid: %w", err)
			}
			r.observe(&l)
			object := l.Map + l.Counter
			kind := r.kinds[object]
			if kind != "" && kind != kindOf(&l) {
				return fail(cli.ExitRefused, "nothing was changed: %q is a %s in the space %q, and a %s in the file", object, kindOf(&l), r.name, kind)
			}
			if l.Machine && kind != "" {
				stored.add(&l)
			}
			i, ok := r.index[entryOf(&l)]
			if !ok {
				continue
			}
			r.count[i] = l.Count
			// The time left always differs, so only its presence counts.
			if f := &r.lines[i]; l.Count == f.Count && bytes.Equal(l.Value, f.Value) {
				if (l.TTL > 0) == (f.TTL > 0) && l.Lease == f.Lease {
					r.present[i] = same
					r.same++
					continue
				}
				r.onlyTTL++
			}
			r.present[i] = different
			r.differ = append(r.differ, i)
			r.freed += r.sizeOf(&l)
		}
		return nil
	})
	if outcome == datajson.Invalid && q.Machines {
		return fail(cli.ExitFailure, "nothing was changed: %w; upgrade it", errOlder)
	}
	r.found = map[string]*machine{}
	for _, m := range stored.assemble() {
		r.found[m.name] = m
	}
	return err
}

// difference says how the entries differ, for users.
func (r *restore) difference() string {
	switch {
	case r.onlyTTL == 0:
		return "another value"
	case r.onlyTTL == len(r.differ) && len(r.kept) <= r.onlyTTL: // kept can also have state machines
		return "another time to live"
	}
	return "another value or time to live"
}

// names lists the entries that differ, for users.
func (r *restore) names() string {
	var names []string
	for _, i := range r.differ[:min(len(r.differ), shownEntries)] {
		names = append(names, name(&r.lines[i]))
	}
	return list(names, len(r.differ))
}

func list(names []string, all int) string {
	text := strings.Join(names[:min(len(names), shownEntries)], ", ")
	if all > shownEntries {
		text += ", ..."
	}
	return text
}

// write writes the missing and the different entries.
func (r *restore) write(ctx context.Context, t Target) error {
	if err := t.AskAll(ctx, r.counters(), r.version); err != nil {
		return err
	}
	return t.AskAll(ctx, r.requests(), func(q *datajson.Request, a *datajson.Answer) error {
		l := datajson.Line{Map: q.Map, Key: q.Key}
		if q.Do == datajson.DoTransact {
			l = datajson.Line{Map: q.Then[0].Map, Key: q.Then[0].Key, Counter: q.Then[0].Counter}
		}
		switch i := r.index[entryOf(&l)]; {
		case a.Outcome == datajson.Conflict: // a counter, or a key that was absent
			r.late = append(r.late, name(&l))
			return nil
		case a.Outcome != datajson.Done:
			return fmt.Errorf("%s: %w", name(&l), kv.Outcome(a))
		case r.present[i] == different:
			r.replaced++
		}
		r.written++
		return nil
	})
}

// counters gets the versions of the counters to write.
func (r *restore) counters() iter.Seq[datajson.Request] {
	return func(yield func(datajson.Request) bool) {
		for i := range r.lines {
			if l := &r.lines[i]; l.Counter != "" && r.present[i] != same && !yield(datajson.Request{Do: datajson.DoGet, Space: r.name, Counter: l.Counter}) {
				return
			}
		}
	}
}

// version stores the version of a counter, if the counter still has its former value.
func (r *restore) version(q *datajson.Request, a *datajson.Answer) error {
	l := datajson.Line{Counter: q.Counter}
	i := r.index[entryOf(&l)]
	switch now := cmp.Or(string(a.Value), "0"); {
	case a.Outcome != datajson.Done && a.Outcome != datajson.NotFound:
		return fmt.Errorf("%s: %w", name(&l), kv.Outcome(a))
	case now != strconv.FormatInt(r.count[i], 10):
		r.late = append(r.late, name(&l))
	default:
		r.versions[i] = a.Version
	}
	return nil
}

// requests returns the updates. An entry of a map that was absent is written only if it still is. A counter gets the
// difference to the value of the backup, unless it has changed.
func (r *restore) requests() iter.Seq[datajson.Request] {
	return func(yield func(datajson.Request) bool) {
		for i := range r.lines {
			l := &r.lines[i]
			version, unchanged := r.versions[i]
			if r.present[i] == same || r.inStore(l) || l.Counter != "" && !unchanged {
				continue
			}
			var q datajson.Request
			if l.Counter != "" {
				q = datajson.Request{
					Do: datajson.DoTransact, Space: r.name, If: []datajson.Condition{{Counter: l.Counter, Version: &version}},
					Then: []datajson.Step{{Do: datajson.DoAdd, Counter: l.Counter, Value: strconv.AppendInt(nil, l.Count-r.count[i], 10)}},
				}
			} else {
				q = r.put(l, r.present[i] == absent)
			}
			if !yield(q) {
				return
			}
		}
	}
}

// put returns the update for the entry of a map.
func (r *restore) put(l *datajson.Line, ifAbsent bool) datajson.Request {
	q := datajson.Request{Do: datajson.DoPut, Space: r.name, Map: l.Map, Key: l.Key, Bytes: l.Value}
	if ifAbsent {
		q.Version = new(uint64)
	}
	if l.TTL > 0 {
		q.TTL = new(datajson.SecondsOf(l.TTL))
	}
	if l.TTL > 0 || r.older || !store.IsRoster(l.Map) {
		return q
	}
	// The map of a lock refuses a put, but an export of older data can have permanent entries there.
	step := datajson.Step{Do: datajson.DoPut, Map: l.Map, Key: l.Key, Bytes: l.Value, Restore: true}
	q = datajson.Request{Do: datajson.DoTransact, Space: r.name, Then: []datajson.Step{step}}
	if ifAbsent {
		q.If = []datajson.Condition{{Map: l.Map, Key: l.Key, Version: new(uint64)}}
	}
	return q
}

// interrupted describes the progress of an interrupted import.
func (r *restore) interrupted(err error) error {
	code := cli.ExitUnknown
	if e, ok := errors.AsType[*cli.ExitError](err); ok && e.Code == cli.ExitRefused {
		code = cli.ExitRefused
	}
	return fail(code, "%w\n%d of %s are imported, possibly more; repeat the command to continue", err, r.written+r.same, Entries(len(r.lines)))
}
