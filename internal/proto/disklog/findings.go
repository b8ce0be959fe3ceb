// SPDX-License-Identifier: Apache-2.0

package disklog

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"evensong/internal/proto/advice"
)

// A Finding is a problem of a disk machine. Its texts quote all names, so they are safe for a terminal.
type Finding struct {
	Kind    string   `json:"kind"`
	Members []string `json:"members,omitempty"` // whose stores have the problem; empty: the log has it
	Text    string   `json:"text"`
	Next    string   `json:"next"`              // a remedy that destroys nothing
	Failure bool     `json:"failure,omitempty"` // operations wait, or results are in doubt
}

// The kinds of findings.
const (
	KindWaiting    = "waiting"    // the log does not run
	KindTransfer   = "transfer"   // a store needs or receives a snapshot
	KindHung       = "hung"       // a call of Apply does not return
	KindLag        = "lag"        // a store is far behind
	KindDiverged   = "diverged"   // stores have different results
	KindFull       = "full"       // the log is at its limit
	KindRedundancy = "redundancy" // too few stores have synced the base, so no trim is possible
	KindAbsent     = "absent"     // a member has no running store, but trims are possible
	KindCopies     = "copies"     // a minority of the members suffices for a trim
	KindRefused    = "refused"    // the last store of a member was refused
	KindSaved      = "saved"      // a member has saved its store before a transfer
)

// Kinds lists all kinds of findings.
var Kinds = []string{
	KindWaiting, KindTransfer, KindHung, KindLag, KindDiverged, KindFull, KindRedundancy, KindAbsent, KindCopies,
	KindRefused, KindSaved,
}

const (
	// farBehind is the lag of a finding, in operations. A healthy store is behind by a few transactions at most.
	farBehind = 20_000
	// maxQuoted bounds the names in one text.
	maxQuoted = 8
)

// judge returns the findings. The stores of the log are in the order of o.Stores.
func (o *Overview) judge(l *Log) []Finding {
	found := []Finding{o.whyWaiting(l)}
	if o.State == LogRunning && !l.HasLostHost() {
		found = []Finding{o.judgeResults(), o.judgeApply(), o.judgeTransfers(l), o.judgeLag(l), o.judgeTrims(l),
			o.judgeCopies(l)}
	}
	found = append(found, o.judgeRefusals(l), o.judgeSaved())
	found = slices.DeleteFunc(found, func(f Finding) bool { return f.Kind == "" })
	for i := range found {
		found[i].Text = fmt.Sprintf("disk machine %q in space %q: %s", o.Name, o.Space, found[i].Text)
	}
	return found
}

// whyWaiting describes a log that does not run. It follows [Log.Begin].
func (o *Overview) whyWaiting(l *Log) Finding {
	f := Finding{Kind: KindWaiting, Failure: true}
	absent, _ := l.absent(o.Absent)
	withData, _ := o.pick(func(i int) bool { return !l.Stores[i].IsEmpty })
	switch {
	case o.State == LogUnreadable:
		f.Text = "a later release of Evensong has written its log, so this daemon cannot show its stores"
		f.Next, f.Failure = "upgrade the daemons", false
	case o.State == LogImporting:
		f.Text, f.Next = "an import has not finished its log", "wait for that import, or repeat it"
	case l.HasBegun() && l.HasLostHost():
		f.Text, f.Next = l.lostHostText(), lostHostAdvice
	case o.State == LogRestoring:
		f.Text = fmt.Sprintf("operations wait for a restore at %q", l.Restore.Name)
		f.Next = "if this lasts, check that member's disk, and follow the advice in its log"
	case o.State == LogRestored:
		f.Text = "after a recovery or an import, its log continues only when all members have opened it again"
		f.Next = "start or restart the program of each member. If one refuses its store, follow the advice in its log"
		if len(absent) > 0 {
			f.Text += "; it waits for " + quoted(absent)
			f.Next += ". " + o.removalAdvice()
		}
	case withData != nil:
		var contents []string
		for i := range l.Stores {
			contents = append(contents, fmt.Sprintf("%q %v", l.Stores[i].Name, l.Stores[i].Content))
		}
		f.Text = "the daemons have no log, so the members wait for the adoption of a store: " + some(contents)
		f.Next = "start the daemons with their data. Otherwise start all members, choose the one with the newest " +
			"store, and " + o.remedy(advice.AdoptStore, "MEMBER")
	case len(absent) > 0:
		f.Text = "it begins when all members have opened it, and waits for " + quoted(absent)
		f.Next = "start these members, and give all members the same DiskConfig.Members"
	default:
		f.Text = "its log has not begun"
		f.Next = "if this lasts, set DiskConfig.Members, and follow the advice in the programs' logs"
	}
	return f
}

// pick returns the names and the descriptions of some stores.
func (o *Overview) pick(isChosen func(i int) bool) (names, texts []string) {
	for i := range o.Stores {
		if isChosen(i) {
			names, texts = append(names, o.Stores[i].Name), append(texts, o.Stores[i].String())
		}
	}
	return names, texts
}

func (o *Overview) judgeResults() Finding {
	names, _ := o.pick(func(i int) bool { return len(o.Stores[i].DiffersFrom) > 0 })
	if names == nil {
		return Finding{}
	}
	return Finding{KindDiverged, names, "stores have diverged, so the results of " + quoted(names) + " are in doubt",
		"make Apply deterministic. Then stop the member with the wrong store, move that store aside, and start the " +
			"member again", true}
}

func (o *Overview) judgeApply() Finding {
	names, texts := o.pick(func(i int) bool { return o.Stores[i].Hung != 0 })
	if names == nil {
		return Finding{}
	}
	return Finding{KindHung, names, "a call of Apply does not return: " + some(texts),
		"wait if the operation is long, and otherwise check the member's disk. If it hangs at all members, correct " +
			"the program, or " + o.remedy(advice.SkipOperation, "INDEX"), true}
}

func (o *Overview) judgeTransfers(l *Log) Finding {
	names, texts := o.pick(func(i int) bool {
		return l.Stores[i].State == NeedsDonor || l.Stores[i].State == Receiving
	})
	if names == nil {
		return Finding{}
	}
	f := Finding{Kind: KindTransfer, Members: names, Text: "stores lack trimmed operations: " + some(texts)}
	switch {
	case Donors(&l.Base, l.Stores, l.Base.Index) == nil:
		f.Next = fmt.Sprintf("no running store can send a snapshot; start a member whose store has index %d or more, "+
			"and keep all stores. If all such stores are lost, delete the state machine%s", l.Base.Index,
			o.afterDeletion(l))
		f.Failure = true
	case slices.ContainsFunc(l.Stores, func(s Store) bool { return s.State == Receiving }):
		f.Next = "wait for the transfer, and stop no other member meanwhile"
	default:
		f.Next = "if no transfer succeeds, read that member's log, and check its disk and the other members' Streams"
	}
	return f
}

// afterDeletion continues the advice to delete the machine. Empty stores begin a new one by themselves, so an adoption
// would fail.
func (o *Overview) afterDeletion(l *Log) string {
	if len(o.Absent) == 0 && !slices.ContainsFunc(l.Stores, func(s Store) bool { return !s.IsEmpty }) {
		return ". All stores are empty, so it then begins without data. Restore a backup with DiskObject.Restore"
	}
	return fmt.Sprintf(", and for the member with the newest remaining store, %s. Restore a backup only if it is newer "+
		"than that store", o.remedy(advice.AdoptStore, "MEMBER"))
}

func (o *Overview) judgeLag(l *Log) Finding {
	names, texts := o.pick(func(i int) bool {
		s := &l.Stores[i]
		return s.Follows() && s.Stuck == 0 && s.Lag >= farBehind
	})
	if names == nil {
		return Finding{}
	}
	return Finding{KindLag, names, "stores are far behind: " + some(texts),
		"if the lag does not shrink, check the member's disk and CPU time, or write less", false}
}

// judgeTrims returns the gravest of the findings that an absent member causes, one after the other.
func (o *Overview) judgeTrims(l *Log) Finding {
	durable := len(l.Holders(l.Stores))
	shortage := fmt.Sprintf("a trim needs %d synced and agreeing stores, and has %d", o.Copies, durable)
	if len(o.Absent) > 0 {
		shortage += "; absent: " + quoted(o.Absent)
	}
	addStores := "start the missing members, or follow the advice in their logs. " + o.removalAdvice()
	if members := max(len(o.Roster), 1); !l.HasRoster || o.Copies > Majority(members) {
		addStores += ". To need fewer stores, " + o.remedy(advice.SetCopies, "NUMBER")
	}
	isFull := o.LogLimit > 0 && o.LogBytes >= o.LogLimit
	switch {
	case len(o.Stores) == 0:
		return Finding{KindRedundancy, nil, "no store runs, so its log cannot be trimmed",
			"start its members, because only their stores have the state", true}
	case isFull && durable < o.Copies:
		return Finding{KindFull, nil, "its log is full, so operations fail: " + shortage, addStores, true}
	case isFull:
		return Finding{KindFull, nil, "its log is full, so operations wait for the stores to sync",
			"check the disks of the members and of the daemons, or raise LogBytes and DataLimit", true}
	case durable < o.Copies && l.Base.Adopter != 0:
		return Finding{KindRedundancy, nil, "operations wait for copies of the adopted or restored store: " + shortage,
			addStores, true}
	case durable < o.Copies:
		return Finding{KindRedundancy, nil, "its log cannot be trimmed: " + shortage, addStores, false}
	case len(o.Absent) > 0:
		return Finding{KindAbsent, o.Absent[:min(len(o.Absent), maxQuoted)],
			"members without a running store: " + quoted(o.Absent),
			"start them before you stop another member. If one runs, follow the advice in its log. " + o.removalAdvice(),
			false}
	}
	return Finding{}
}

// judgeCopies also counts the ready members that the roster lacks, because full data can keep them out.
func (o *Overview) judgeCopies(l *Log) Finding {
	listed := listedBy(l.Stores)
	members := union(l.Roster.Names, within(readyNames(l.Stores), listed))
	if !l.HasRoster {
		members = listed
	}
	needed := Majority(len(members))
	if o.Copies >= needed {
		return Finding{}
	}
	next := fmt.Sprintf("to keep %d copies, %s", needed, o.remedy(advice.SetCopies, strconv.Itoa(needed)))
	if len(members) == len(l.Roster.Names) {
		next = "to return to the default of a majority, which is 0 in Go, " + o.remedy(advice.SetCopies, "default")
	}
	return Finding{KindCopies, nil, fmt.Sprintf("Copies is %d for %d members, so the loss of a minority of their "+
		"stores can lose acknowledged writes", o.Copies, len(members)),
		next, false}
}

func (o *Overview) judgeRefusals(l *Log) Finding {
	if len(o.Refused) == 0 {
		return Finding{}
	}
	f := Finding{Kind: KindRefused, Members: o.Refused[:min(len(o.Refused), maxQuoted)]}
	f.Text = "refused stores: " + quoted(o.Refused)
	f.Next = "keep these stores, and follow the advice in the logs of their programs. " + o.removalAdvice()
	forks := slices.DeleteFunc(slices.Clone(o.Refused), func(name string) bool { return !l.refused[name].isFork })
	if len(forks) > 0 {
		f.Text += "; " + quoted(forks) + " may have the only copy of acknowledged writes"
		f.Failure = true
	}
	return f
}

func (o *Overview) judgeSaved() Finding {
	var f Finding
	var files []string
	for _, s := range o.Stores {
		if s.Saved != "" {
			f.Members, files = append(f.Members, s.Name), append(files, fmt.Sprintf("%q has %q", s.Name, s.Saved))
		}
	}
	if files != nil {
		f.Kind, f.Next, f.Failure = KindSaved, SavedAdvice, true
		f.Text = "members have saved stores that may have the only copy of acknowledged writes: " + some(files)
	}
	return f
}

// SavedAdvice follows the name of a file with a store that a transfer has replaced.
const SavedAdvice = "restore that backup in a test cluster, and compare the data. Then move the file out of " +
	"DiskConfig.Dir, or delete it"

func (o *Overview) removalAdvice() string {
	return "If a member is gone for good, remove its voter, or " + o.remedy(advice.RemoveStore, "MEMBER")
}

// remedy says how to run a command for this state machine, or which method to call.
func (o *Overview) remedy(p advice.Phrase, argument string) string {
	if p.For(o.reader) != p.String() {
		return "call " + p.For(o.reader)
	}
	space, name := o.Space, o.Name
	if !isPlain(space) || !isPlain(name) {
		space, name = "SPACE", "MACHINE"
	}
	return fmt.Sprintf("run: %s %s %s %s %s", p, name, argument, advice.Space, space)
}

// isPlain reports whether a shell passes a name unchanged, and a command takes it for no flag.
func isPlain(name string) bool {
	const letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_.:/-"
	return name != "" && name[0] != '-' && strings.Trim(name, letters) == ""
}

func quoted(names []string) string {
	var texts []string
	for _, name := range names[:min(len(names), maxQuoted)] {
		texts = append(texts, strconv.Quote(name))
	}
	return strings.Join(texts, ", ") + more(len(names))
}

func some(texts []string) string {
	return strings.Join(texts[:min(len(texts), maxQuoted)], "; ") + more(len(texts))
}

func more(count int) string {
	if count <= maxQuoted {
		return ""
	}
	return fmt.Sprintf(" and %d more", count-maxQuoted)
}

// BackupAdvice follows the statement that an export lacks the state of a disk machine.
const BackupAdvice = "let the program save that state with DiskObject.Backup, and restore it with DiskObject.Restore"
