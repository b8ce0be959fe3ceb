// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"evensong/client"
)

// book is the group of all ledgers of a cluster.
const book = "book"

// The types of their messages.
const (
	typeEntry int16 = iota + 1
	typeCopy
)

// ledger is a user's program that keeps a list, to which the ledgers at all daemons append entries. A ledger that loses
// its daemon moves to another one, gets the list from the members that stayed, and continues after its own last entry.
//
// Each entry has its author's next number. So a ledger notices at once when an entry is lost or comes twice. Two
// ledgers with the same sum have the same entries in the same order.
type ledger struct {
	t       *testing.T
	user    string
	addrs   []string // of all daemons, its own first
	end     context.CancelFunc
	running sync.WaitGroup

	mu      sync.Mutex
	mover   string // the user whose daemon is being replaced; only this one may lose a session, leave and return
	roamer  *client.Roamer
	session int          // number of the session
	me      string       // private group of the session
	members []string     // of the last view; nil: none yet in this session
	leaving bool         // it ends the session itself
	conn    *client.Conn // to append with; nil: none at present
	sent    uint64       // number of the last entry that was handed over
	unsaved uint64       // entries that were handed over to a daemon that left, and are not in the list
	list    content
	first   copied // the list at the beginning of the session

	// Until the list is here: the entries since the first view, and how many of them had come at each view. Then nil.
	waiting []*client.Message
	before  map[client.ViewID]int
}

// content is all that a ledger keeps of the list.
type content struct {
	Sum  uint64            // over all entries in their order
	Last map[string]uint64 // number of the last entry, by author
}

// copied is the list as it was when a view began. Members of the view before send it to the member that the view adds.
type copied struct {
	View client.ViewID
	List content
}

// addLedger starts a ledger at a daemon; scheme is that of its client protocol.
func (c *cluster) addLedger(d *daemon, user, scheme string) *ledger {
	l := &ledger{t: c.t, user: user}
	for i := range c.daemons {
		l.addrs = append(l.addrs, scheme+"unix:"+c.daemons[(d.i+i)%len(c.daemons)].socket())
	}
	ctx, end := context.WithCancel(context.Background())
	l.end = end
	l.running.Go(func() { l.run(ctx) })
	l.running.Go(func() { l.append(ctx) })
	c.t.Cleanup(l.stop)
	return l
}

func (l *ledger) stop() {
	l.end()
	l.running.Wait()
}

// run receives. Each round begins at the ledger's own daemon; goHome ends it.
func (l *ledger) run(ctx context.Context) {
	for ctx.Err() == nil {
		r, err := client.Roam(ctx, l.addrs, client.WithName(l.user), client.WithConnectTimeout(time.Second), client.WithReceiveQueue(64<<20))
		if err != nil {
			time.Sleep(5 * time.Millisecond)
			continue
		}
		l.mu.Lock()
		l.begin(r, r.Conn().PrivateGroup())
		l.mu.Unlock()
		_ = r.Join(ctx, book) // if the session is lost, Next says so
		for {
			ev, err := r.Next(ctx)
			if err != nil {
				break
			}
			l.handle(r, ev)
		}
		_ = r.Close()
	}
}

// goHome moves the ledger back to its own daemon.
func (l *ledger) goHome() {
	l.mu.Lock()
	r := l.roamer
	l.conn, l.leaving = nil, true
	l.mu.Unlock()
	_ = r.Close()
}

// begin is the begin of a session. The lock is held, as by all that follow.
func (l *ledger) begin(r *client.Roamer, me string) {
	l.session++
	l.roamer, l.me, l.leaving = r, me, false
	l.conn, l.members, l.waiting, l.before = nil, nil, nil, map[client.ViewID]int{}
}

func (l *ledger) handle(r *client.Roamer, ev client.Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch ev := ev.(type) {
	case *client.Lost:
		l.conn = nil
		if l.mover != l.user {
			l.t.Errorf("%s, whose daemon stays: %v", l.user, ev)
		}
	case *client.Moved:
		l.begin(r, ev.PrivateGroup)
	case *client.View:
		l.view(ev)
	case *client.Message:
		switch {
		case ev.Type == typeCopy:
			l.take(ev)
		case l.before != nil:
			l.waiting = append(l.waiting, ev)
		default:
			l.enter(ev)
		}
	}
}

// view takes the members of a new view. A ledger that has the list sends it to new ones.
func (l *ledger) view(v *client.View) {
	before := l.members
	l.members = v.Members
	if l.before != nil {
		l.before[v.ID] = len(l.waiting)
		return
	}
	added, removed := without(v.Members, before), without(before, v.Members)
	changed := slices.Concat(added, removed)
	if !l.leaving && (len(changed) == 0 || slices.ContainsFunc(changed, func(m string) bool { return userOf(m) != l.mover })) {
		l.t.Errorf("%s, while the daemon of %s is replaced: %v; before: %v", l.user, l.mover, v, before)
	}
	for _, m := range added {
		text, err := json.Marshal(copied{v.ID, l.list})
		if err == nil {
			err = l.roamer.Multicast(context.Background(), client.Agreed, typeCopy, text, m)
		}
		if err != nil && l.mover != l.user {
			l.t.Errorf("%s: send the list to %s: %v", l.user, m, err)
		}
	}
	l.open()
}

// take is the arrival of the list. Each of the other members sends it, and it must be the same.
func (l *ledger) take(m *client.Message) {
	var c copied
	if err := json.Unmarshal(m.Data, &c); err != nil {
		l.t.Errorf("%s: the list: %v", l.user, err)
		return
	}
	if l.before == nil {
		if c.View == l.first.View && !reflect.DeepEqual(c, l.first) {
			l.t.Errorf("%s: two lists of one view: %v and, from %s, %v", l.user, l.first, m.Sender, c)
		}
		return
	}
	n, ok := l.before[c.View]
	if !ok {
		return // it is for the session before
	}
	l.first = c
	l.complete(content{c.List.Sum, maps.Clone(c.List.Last)}, l.waiting[n:])
}

// complete continues with the whole list and the later entries.
func (l *ledger) complete(list content, rest []*client.Message) {
	l.list, l.before, l.waiting = list, nil, nil
	for _, m := range rest {
		l.enter(m)
	}
	l.open()
}

// open lets a ledger append that has the whole list and no older session, of which entries could still come.
func (l *ledger) open() {
	older := func(m string) bool { return m != l.me && userOf(m) == l.user }
	if l.before == nil && l.conn == nil && !l.leaving && !slices.ContainsFunc(l.members, older) {
		l.unsaved += l.sent - l.list.Last[l.user]
		l.sent = l.list.Last[l.user]
		l.conn = l.roamer.Conn()
	}
}

// enter puts an entry into the list.
func (l *ledger) enter(m *client.Message) {
	author, n := userOf(m.Sender), binary.LittleEndian.Uint64(m.Data)
	if last := l.list.Last[author]; n != last+1 {
		l.t.Errorf("%s: entry %d of %s comes behind entry %d", l.user, n, author, last)
	}
	l.list.Last[author] = n
	h := fnv.New64a()
	fmt.Fprint(h, l.list.Sum, author)
	h.Write(m.Data)
	l.list.Sum = h.Sum64()
}

// append appends an entry every 2 ms.
func (l *ledger) append(ctx context.Context) {
	for tick := time.NewTicker(2 * time.Millisecond); ctx.Err() == nil; <-tick.C {
		l.mu.Lock()
		conn := l.conn
		if conn == nil {
			l.mu.Unlock()
			continue
		}
		l.sent++
		n := l.sent
		l.mu.Unlock()
		size, service := 100+n*37%3000, client.Agreed
		if n%100 == 0 {
			size = 60_000
		}
		if n%4 == 0 {
			service = client.Safe
		}
		err := conn.Multicast(ctx, service, typeEntry, append(binary.LittleEndian.AppendUint64(nil, n), filler[n%100:][:size]...), book)
		if err != nil && ctx.Err() == nil {
			l.mu.Lock()
			if l.sent--; l.mover != l.user {
				l.t.Errorf("%s: append: %v", l.user, err)
			}
			if l.conn == conn {
				l.conn = nil
			}
			l.mu.Unlock()
		}
	}
}

// userOf is the user in a private group.
func userOf(private string) string {
	user, _, _ := strings.Cut(strings.TrimPrefix(private, "#"), "#")
	return user
}

// without is the names of a that are not in b.
func without(a, b []string) (out []string) {
	for _, m := range a {
		if !slices.Contains(b, m) {
			out = append(out, m)
		}
	}
	return out
}

// foundBook begins the list once all ledgers are in one view.
func (c *cluster) foundBook(ledgers []*ledger) {
	c.t.Helper()
	for _, l := range ledgers {
		c.until(l.user+" sees all ledgers", func() bool {
			l.mu.Lock()
			defer l.mu.Unlock()
			return len(l.members) == len(ledgers)
		})
	}
	for _, l := range ledgers {
		l.mu.Lock()
		l.complete(content{Last: map[string]uint64{}}, l.waiting)
		l.mu.Unlock()
	}
}

// ready reports whether the ledger can append, and is in a view without an older session.
func (l *ledger) ready() bool { return l.readyAfter(0) }

// readyAfter reports the same for later sessions.
func (l *ledger) readyAfter(session int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.conn != nil && l.session > session
}

func (l *ledger) lastSession() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.session
}

// entries is the length of the list.
func (l *ledger) entries() (n uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, last := range l.list.Last {
		n += last
	}
	return n
}

// at reports whether the ledger's session is at this daemon.
func (l *ledger) at(d *daemon) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.me == "#"+l.user+"#"+d.name
}

// still ends the appending.
func (l *ledger) still() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.conn, l.leaving = nil, true
}

// has reports whether the last entries of all ledgers, which are still, are here.
func (l *ledger) has(all []*ledger) bool {
	for _, o := range all {
		o.mu.Lock()
		n := o.sent
		o.mu.Unlock()
		l.mu.Lock()
		last := l.list.Last[o.user]
		l.mu.Unlock()
		if last != n {
			return false
		}
	}
	return true
}
