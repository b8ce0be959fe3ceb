// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"time"

	"evensong/internal/proto/advice"
	store "evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/disklog"
	"evensong/internal/proto/update"
	"evensong/internal/shared/amount"
	"evensong/internal/shared/dataclient"
	"evensong/internal/shared/termsafe"
)

// An exact import sends the entries of a space in batches that no client sees. One update then replaces the space.

// cancelTime is how long a failed import waits for the daemons to free its room. Otherwise they do so later.
const cancelTime = 2 * time.Second

// exact is the exact import of one space.
type exact struct {
	*space
	begin  store.ExactStep
	isLast bool // the import replaces this space last, even if it shrinks

	boundedSize int64 // of the space without its state machines
	old         oldLogs
}

// importExact replaces the spaces of the file, one after the other. It checks the room for all of them first.
func (b *backup) importExact(ctx context.Context, t Target, users *usersPlan, o ImportOptions, out io.Writer) error {
	var all []*exact
	for _, s := range b.spaces {
		x, err := s.exact(ctx, t, o, b.all)
		if err != nil {
			return unchanged(err)
		}
		x.isLast = users.closesStore && s.name == update.StoreSpace
		all = append(all, x)
	}
	others, err := checkExact(ctx, t, all)
	if err != nil {
		return unchanged(err)
	}
	b.warnOfDiskMachines(&o)
	for i, x := range all {
		revision, err := x.run(ctx, t, users)
		if err == nil && x.keptLogs != nil {
			err = x.replaceMachines(ctx, t)
		}
		if err != nil {
			if i > 0 {
				err = advice.Errorf("%w\n%d of %s are restored", err, i, amount.Of(len(all), "space"))
			}
			return fail(dataclient.KindOf(err), "%w", err)
		}
		_, err = fmt.Fprintln(out, x.summary(ctx, t, revision))
		if err != nil {
			return err
		}
	}
	if b.all && !b.chosen && len(others) > 0 {
		_, err = fmt.Fprintf(out, "kept %s that the file lacks: %s\n", amount.Of(len(others), "space"), list(others, len(others)))
	}
	return err
}

// unchanged returns the error of an import that has failed before its first change.
func unchanged(err error) error { return fail(certainKind(err), "nothing was changed: %w", err) }

// certainKind returns the kind of an error before the first change, where a request in doubt has changed nothing.
func certainKind(err error) dataclient.Kind {
	if kind := dataclient.KindOf(err); kind != dataclient.Unknown {
		return kind
	}
	return dataclient.Failed
}

// exact checks the content of the space for an exact import, and finds its size. machines says that the file
// has all state machines.
func (s *space) exact(ctx context.Context, t Target, o ImportOptions, machines bool) (*exact, error) {
	earlier := &restore{space: s}
	mayBeResumed := s.hasKeys() && !o.Revisions.lifts()
	if mayBeResumed {
		err := earlier.compare(ctx, t, false)
		if err != nil {
			return nil, err
		}
	}
	revision, err := s.planRevision(ctx, t, o, mayBeResumed && earlier.keepsNumbers())
	if err != nil {
		return nil, err
	}
	if revision != 0 && s.storeMap != "" && s.storeMap != kindMap {
		return nil, fail(dataclient.Failed, "the file has the %s %q, but etcd's keys need this name; "+
			"rename it in the file, and add %s", s.storeMap, update.StoreMap, advice.Edited)
	}
	x := &exact{space: s, begin: store.ExactStep{Do: store.ExactBegin, ID: rand.Uint64() | 1, Revision: revision}}
	x.begin.Machines = machines
	if machines {
		x.old, err = s.findLogs(ctx, t)
		if err != nil {
			return nil, err
		}
		s.keepDiskLogs(x.old.machines)
	}
	x.begin.Size, x.boundedSize = store.ExactSizes(s.name, func(yield func(store.ExactEntry) bool) {
		err = s.eachExact(ctx, "measuring", s.machines, func(e store.ExactEntry) error {
			yield(e) // ExactSizes takes all entries
			return nil
		})
	})
	return x, err
}

// eachExact calls visit for all entries, with those of the given machines, in the order of an exact import. A value is
// valid during that call.
func (s *space) eachExact(ctx context.Context, stage string, machines []*machine,
	visit func(store.ExactEntry) error,
) (err error) {
	byID := func(a, b store.LeaseInfo) int { return cmp.Compare(uint64(a.ID), uint64(b.ID)) }
	for _, l := range slices.SortedFunc(slices.Values(s.leases), byID) {
		err = visit(exactEntry(new(datajson.LeaseLine(l)), false))
		if err != nil {
			return err
		}
	}
	var logs []store.ExactEntry
	for _, m := range machines {
		logs = m.appendExact(logs)
	}
	slices.SortStableFunc(logs, compareLogs)
	err = s.each(ctx, stage, func(l *datajson.Line) error {
		if l.TTL > 0 && update.IsRoster(l.Map) {
			return fail(dataclient.Failed, "%s has a time to live, but its map belongs to a lock, "+
				"an election or a split; remove it from the file, and add %s", name(l), advice.Edited)
		}
		for ; len(logs) > 0 && logs[0].Object < objectOf(l); logs = logs[1:] {
			err := visit(logs[0])
			if err != nil {
				return err
			}
		}
		return visit(exactEntry(l, s.inStore(l)))
	})
	for i := 0; i < len(logs) && err == nil; i++ {
		err = visit(logs[i])
	}
	return err
}

func exactEntry(l *datajson.Line, inStore bool) store.ExactEntry {
	e := store.ExactEntry{Granted: l.Granted, TTL: l.TTL, Lease: l.Lease}
	switch {
	case l.Granted != 0:
	case l.Counter != "":
		e.Kind = update.Counter
		e.Object = l.Counter
		e.Value = binary.BigEndian.AppendUint64(nil, uint64(l.Count))
	default:
		e.Kind = update.Map
		e.Object = l.Map
		e.Key = []byte(l.Key)
		e.Value = l.Value
	}
	if inStore {
		e.Create = l.Create
		e.Mod = l.Mod
		e.Version = l.Puts
	}
	return e
}

// appendExact appends the entries that write leaves.
func (m *machine) appendExact(entries []store.ExactEntry) []store.ExactEntry {
	add := func(object, key string, value []byte) {
		entries = append(entries, store.ExactEntry{Kind: update.Log, Object: object, Key: []byte(key), Value: value})
	}
	add(m.name, update.BornKey, nil)
	if m.version != nil {
		add(m.name, update.VersionKey, m.version)
	}
	if m.copies != nil {
		add(m.name, disklog.CopiesKey, m.copies)
	}
	if m.base == nil {
		add(m.name, update.WantedKey, nil)
	} else {
		add(m.name, update.BaseKey, m.base)
		add(m.name+update.SnapshotSuffix, update.HeadKey, m.base)
	}
	for i, piece := range m.pieces {
		add(m.name+update.SnapshotSuffix, update.PieceKey(update.FirstPosition, i), piece)
	}
	for _, operation := range m.operations {
		add(m.name, "", operation)
	}
	return entries
}

func isOperation(e *store.ExactEntry) bool { return e.Kind == update.Log && len(e.Key) == 0 }

// compareLogs orders the entries of state machines. Operations are equal, and follow the other entries of their log.
func compareLogs(a, b store.ExactEntry) int {
	switch {
	case a.Object != b.Object:
		return cmp.Compare(a.Object, b.Object)
	case isOperation(&a) != isOperation(&b):
		return cmp.Compare(len(b.Key), len(a.Key))
	}
	return bytes.Compare(a.Key, b.Key)
}

func (x *exact) request(step *store.ExactStep) datajson.Request {
	return datajson.Request{Do: datajson.DoImport, Space: x.name, Exact: step.Append(nil)}
}

// checkExact checks rights and room for all imports. It returns the spaces that have data, and no import.
func checkExact(ctx context.Context, t Target, all []*exact) (others []string, err error) {
	if len(all) == 0 {
		return nil, nil
	}
	// An interrupted run of this command may still hold room.
	cancel := &store.ExactStep{Do: store.ExactCancel}
	var requests []datajson.Request
	for _, x := range all {
		requests = append(requests, x.request(cancel))
	}
	spaces, _, err := dataclient.ListSpaces(ctx, t)
	if err != nil {
		return nil, err
	}
	sizes := map[string]int64{}
	for _, e := range spaces {
		sizes[e.Space] = int64(e.Size)
	}
	// Spaces that shrink go first, and make room for the others.
	growthOf := func(x *exact) int64 { return x.begin.Size + x.old.keptSize() - sizes[x.name] }
	rankOf := func(x *exact) int64 {
		if x.isLast {
			return 1
		}
		return min(growthOf(x), 0)
	}
	slices.SortStableFunc(all, func(a, b *exact) int { return cmp.Compare(rankOf(a), rankOf(b)) })
	growth := int64(0)
	for _, x := range all {
		check := x.begin
		check.Do = store.ExactCheck
		// A kept log counts against the limit of its space, but needs no room beside itself.
		check.Size += x.old.keptSize()
		check.Growth = growth - x.old.keptSize()
		requests = append(requests, x.request(&check))
		if check.Machines && x.boundedSize > update.SpaceBytes { // otherwise only the commit would find that
			check.Machines = false
			check.Size, check.Growth = x.boundedSize, growth
			requests = append(requests, x.request(&check))
		}
		growth += growthOf(x)
		delete(sizes, x.name)
	}
	for _, e := range spaces {
		if sizes[e.Space] != 0 {
			others = append(others, termsafe.Name(e.Space))
		}
	}
	return others, t.AskAll(ctx, slices.Values(requests), needDone)
}

func needDone(_ *datajson.Request, a *datajson.Answer) error { return dataclient.Outcome(a) }

// run replaces the space, and returns the revision of its store.
func (x *exact) run(ctx context.Context, t Target, users *usersPlan) (revision int64, err error) {
	commit := store.ExactStep{Do: store.ExactCommit, ID: x.begin.ID}
	err = askEach(ctx, t, func(send func(datajson.Request) error) (err error) {
		commit.Batches, err = x.sendBatches(ctx, send)
		return err
	}, needDone)
	if err == nil && x.begin.Machines && x.keptLogs == nil {
		err = x.checkNoDiskLog(ctx, t)
	}
	if err == nil { // no client sees the batches, so the old users can stay until here
		err = users.begin(ctx, t, x.name)
	}
	if err != nil {
		x.cancel(ctx, t)
		return 0, fail(certainKind(err), "%w\nthe space %q has its old data; repeat %s", err, x.name, advice.TheCommand)
	}
	x.progress.Begin(fmt.Sprintf("replacing %.32q", x.name), 0)
	a, err := t.Ask(ctx, x.request(&commit))
	switch {
	case err == nil:
		return a.Revision, nil
	case a.Outcome == "" || a.Outcome == datajson.Unknown:
		return 0, fail(dataclient.Unknown, "%w\nthe space %q has either its old data or that of the file; repeat %s",
			err, x.name, advice.TheCommand)
	}
	x.cancel(ctx, t)
	return 0, fail(dataclient.KindOf(err), "%w\nthe space %q has its old data", err, x.name)
}

// cancel frees the room of a failed import, also after an interrupt.
func (x *exact) cancel(ctx context.Context, t Target) {
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), cancelTime)
	defer stop()
	_, _ = t.Ask(ctx, x.request(&store.ExactStep{Do: store.ExactCancel, ID: x.begin.ID})) // the import ends by itself, too
}

// sendBatches sends the steps before the commit, and returns the number of batches.
func (x *exact) sendBatches(ctx context.Context, send func(datajson.Request) error) (batches int, err error) {
	begin, machines := x.begin, x.machines
	if x.keptLogs != nil { // see replaceMachines
		begin.Machines = false
		begin.Size = x.boundedSize
		machines = nil
	}
	err = send(x.request(&begin))
	if err != nil {
		return 0, err
	}
	step := store.ExactStep{Do: store.ExactAdd, ID: x.begin.ID}
	previous := ""   // object of the batch's last entry
	isEnded := false // an operation ends its batch, because it needs a position of its own
	flush := func() error {
		q := x.request(&step)
		step.Batches++
		step.Entries = step.Entries[:0]
		previous = ""
		return send(q)
	}
	err = x.eachExact(ctx, "sending", machines, func(e store.ExactEntry) (err error) {
		isFull := len(step.Entries)+len(e.Key)+len(e.Value) > batchBytes
		if len(step.Entries) > 0 && (isFull || isEnded) {
			err = flush()
		}
		step.Entries = store.AppendExactEntry(step.Entries, &e, previous)
		previous = e.Object
		isEnded = isOperation(&e)
		return err
	})
	if err == nil && len(step.Entries) > 0 {
		err = flush()
	}
	return step.Batches, err
}

// summary describes the space after the import.
func (x *exact) summary(ctx context.Context, t Target, revision int64) string {
	text := fmt.Sprintf("restored the space %q exactly, with %s", x.name, contents(x.entries, len(x.machines)))
	if revision != 0 {
		text += fmt.Sprintf("; the store has revision %d", revision)
	}
	if x.begin.Machines {
		return text + x.keptLogsSummary()
	}
	machines, _, _ := listMachines(ctx, t, x.name) // the import is done, whatever happens here
	if len(machines) > 0 {
		text += fmt.Sprintf("; kept %s, because only an export of all spaces has these: %s",
			amount.Of(len(machines), "state machine"), list(machines, len(machines)))
	}
	return text
}
