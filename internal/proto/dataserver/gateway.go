// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"evensong/internal/proto/access"
	"evensong/internal/proto/data"
	"evensong/internal/proto/evs"
)

const (
	// patience is how long a request waits until updates commit, and then again until its own update has.
	patience = 5 * time.Second
	// resendTime without progress makes the gateway retransmit its oldest updates, resendBytes of them. Each further
	// time doubles it, at most maxResends times: while the disks of most voters are full, repeated updates only make
	// the log longer.
	resendTime  = time.Second
	resendBytes = 1 << 20
	maxResends  = 6
	// maxPending and maxAskedBytes limit the waiting requests. The answer to further ones is Busy. maxAsked also limits
	// the changes without an outcome, including those whose senders have the answer that it is unknown.
	maxPending      = 5000
	maxPendingBytes = 64 << 20
	// readBytes bounds the answers that share a read index and come at once. Advance sends the others.
	readBytes = 1 << 20
)

const noData = "this daemon has no data"

// JSONRequest is a request in JSON, with the rights of its sender.
type JSONRequest struct {
	From  uint64        // comes back with the answer
	Body  []byte        // not kept
	Judge *access.Judge // rights of the sender; nil permits everything
	Most  int           // bytes of the answer
	Clock uint64        // the wall clock of the daemon, in microseconds
	// Unruled says that the sender is a client of a daemon without rules, and no operator: see guard.go.
	Unruled bool
}

// JSONReply is the answer to a JSONRequest, in JSON.
type JSONReply struct {
	To   uint64
	Body []byte
	Size int // bytes of the request
}

// A Gateway makes the daemon itself a client of the data. It carries out the requests of programs that have no copy and
// do not number their operations.
//
// Its caller reports each update as soon as the state has applied it. So the gateway finds the outcome of each
// operation in the state. Methods must not be called concurrently. now never goes back.
type Gateway struct {
	seed         uint64
	epoch        data.Epoch
	epochChanges uint64 // the epoch of the data, and how often it has changed
	id           uint64 // by which the state finds the registration; see HandleState
	state        *data.State
	view         *data.Store // that the long reads of the present state share; nil: there was none
	status       Status
	noUpgrade    string        // see Input
	current      data.Position // likewise

	client      data.Registration // registration; zero: none
	registering bool              // an update that registers is under way
	number      uint64            // of the last operation
	readID      uint64            // of the read index request under way; zero: none
	readIDs     uint64            // counts these requests
	position    data.Position     // answer to the last one

	// Requests wait in one of these, the oldest first. Those in open have the numbers up to number.
	waiting []request // changes that were not sent, until updates commit and there is a registration
	open    []request // changes that were sent
	reads   []request // until a read index is requested
	reading []request // until it is answered, the state has that position, and there was room for the answers
	placed  []request // latest reads, until the state has their own positions

	lift           lifting
	exports        []*export
	pending, bytes int           // requests that wait
	long           int           // of these, reads and calls whose answers can take long
	moved          time.Duration // when updates were last sent, or applied
	resends        int           // since one was applied, because of the time
}

// request is a request that waits.
type request struct {
	Request
	from  uint64
	most  int
	size  int
	until time.Duration
	over  bool // its sender has heard that the outcome is unknown

	unruled bool // see JSONRequest
	isLift  bool // the daemon itself has made it: see lift.go

	call      *Call         // not nil: it is no request in JSON
	arguments []byte        // of the call's update
	position  data.Position // of a latest read
}

func (r *request) changes() bool { return r.Changes() || r.call != nil && r.call.Do == CallUpdate }

func (r *request) isLong() bool {
	if r.call == nil {
		return !r.Changes()
	}
	return !r.call.IsShort()
}

// NewGateway returns a gateway. No other client of the cluster may ever have a seed near its own.
func NewGateway(seed uint64) *Gateway { return &Gateway{seed: seed, id: seed} }

// HandleJSONRequest takes a request.
func (g *Gateway) HandleJSONRequest(now time.Duration, a *JSONRequest, fx *Effects) {
	r := request{from: a.From, most: a.Most, size: len(a.Body), until: now + patience, unruled: a.Unruled}
	var err error
	if r.Request, err = ParseRequest(a.Body); err != nil {
		reply(fx, &r, Answer{Outcome: Invalid, Text: err.Error()})
		return
	}
	switch refusal := r.refusal(a.Judge); {
	case r.Do == DoStatus:
		reply(fx, &r, Answer{Outcome: Done, Status: &g.status, Clock: a.Clock})
		return
	case r.Do == DoSpaces && g.state != nil:
		reply(fx, &r, r.listSpaces(g.state, a.Judge, r.most))
		return
	case r.Do == DoSpaces:
		reply(fx, &r, Answer{Outcome: NoMajority, Text: cmp.Or(g.status.Text, noData)})
		return
	case refusal != "":
		reply(fx, &r, Answer{Outcome: Refused, Text: refusal})
		return
	case r.isHidden(g.state):
		reply(fx, &r, r.hidden())
		return
	case r.Do == DoExport && r.Page > 1:
		reply(fx, &r, g.export(now, &r))
		return
	case r.Stale && !r.Changes() && g.state != nil:
		reply(fx, &r, g.read(now, &r))
		return
	case r.Stale && !r.Changes():
		reply(fx, &r, Answer{Outcome: NoMajority, Text: cmp.Or(g.status.Text, noData)})
		return
	case g.isBusy(&r):
		reply(fx, &r, Answer{Outcome: Busy, Text: "too many requests wait at this daemon, so it did nothing; try again later, or at another daemon"})
		return
	}
	if r.Changes() && g.state != nil && g.state.Rules() < 2 {
		why := g.guardOldData(&r)
		if why != "" {
			reply(fx, &r, Answer{Outcome: Refused, Text: why})
			return
		}
	}
	g.admit(now, &r, fx)
}

func (g *Gateway) isBusy(r *request) bool {
	return g.pending >= maxPending || g.bytes+r.size > maxPendingBytes ||
		r.changes() && len(g.open)+len(g.waiting) >= maxPending
}

// admit lets a request wait for its answer.
func (g *Gateway) admit(now time.Duration, r *request, fx *Effects) {
	g.pending++
	g.bytes += r.size
	if r.isLong() {
		g.long++
	}
	switch {
	case r.changes():
		g.waiting = append(g.waiting, *r)
	case r.position != 0 && g.status.Commits:
		g.placed = append(g.placed, *r)
		g.answerPlaced(now, fx)
	default:
		g.reads = append(g.reads, *r)
	}
	g.proceed(now, fx)
}

// answerPlaced answers the latest reads whose positions the state has reached.
func (g *Gateway) answerPlaced(now time.Duration, fx *Effects) {
	n := 0
	for ; n < len(g.placed) && g.state != nil && g.placed[n].position <= g.state.Index(); n++ {
		g.finish(&g.placed[n], g.read(now, &g.placed[n]), fx)
	}
	g.placed = slices.Delete(g.placed, 0, n)
}

// guardOldData protects the locks in data of rules 1, which has no rule for them. It returns why it refuses a request.
// It also turns restores into puts, so that an import does not raise the rules.
func (g *Gateway) guardOldData(r *request) string {
	why := g.state.Refusal(r.encoded())
	for i := range r.Then {
		r.Then[i].Restore = false // a put does the same, and needs no newer rules
	}
	return why
}

// Refuse returns the answer to a request that no gateway receives.
func Refuse(a *JSONRequest, outcome, text string) JSONReply {
	r, _ := ParseRequest(a.Body)
	return JSONReply{To: a.From, Size: len(a.Body), Body: encode(&Answer{ID: r.ID, Outcome: outcome, Text: text})}
}

// refusal returns the reason why the sender has no right to this; empty: it has the right.
func (r *Request) refusal(j *access.Judge) string {
	at := access.Read
	if r.Changes() {
		at = access.Change
	}
	switch ok, by := j.May(at, []byte(r.Space)); {
	case ok:
		return ""
	case by != nil:
		return fmt.Sprintf("an access rule does not permit this client to %v the space %q: %v", at, r.Space, by)
	}
	return fmt.Sprintf("no access rule permits this client to %v the space %q; an operator can add the rule: allow %[1]v space=%[3]s", at, r.Space, r.Space)
}

// HandleStatus sets whether updates commit. The machine calls it for each configuration, because updates under way may
// be lost with the last one.
func (g *Gateway) HandleStatus(now time.Duration, s Status, fx *Effects) {
	g.resetReadIndex()
	g.status = s
	if s.Commits {
		g.resends = 0
		g.resend(now, len(g.open), fx)
	}
	g.proceed(now, fx)
}

// HandleState gives the gateway another state: new data has begun, or this daemon has copied the data. It is nil if
// there is no data. Data of another epoch may begin with the log of the present data, and apply it again. The gateway
// has another id there. Otherwise it would take its old operations for those that wait.
func (g *Gateway) HandleState(now time.Duration, epoch data.Epoch, s *data.State, fx *Effects) {
	if epoch != g.epoch {
		g.epoch, g.epochChanges = epoch, g.epochChanges+1
	}
	g.id = g.seed + uint64(epoch) + g.epochChanges<<48 // an epoch can come again
	g.state, g.view = s, nil
	if s != nil {
		g.settle(now, nil, fx)
	}
	g.resetReadIndex()
	g.proceed(now, fx)
}

// HandleApplied handles an update that the state has just applied.
func (g *Gateway) HandleApplied(now time.Duration, a *data.Applied, fx *Effects) {
	g.view = nil
	if a.Client != 0 && a.Client == g.client || a.Client != 0 && a.Number == 0 && a.Answer.Version == g.id {
		g.settle(now, a, fx)
		if a.Answer.Outcome == data.Early && a.Number == g.number {
			g.resend(now, len(g.open), fx) // once for all operations that came too early
		}
		g.proceed(now, fx)
	}
}

// HandleReadIndex takes the answer to one of Effects.ReadIndexes.
func (g *Gateway) HandleReadIndex(now time.Duration, readID uint64, position data.Position, fx *Effects) {
	if readID == g.readID {
		g.readID, g.position, g.moved, g.resends = 0, position, now, 0
		g.HandleEntries(now, fx)
	}
}

// MayTakeLong reports whether a small entry or a read index may cause much work: long answers, events for many
// watchers, or the removal of much history.
func (m *Machine) MayTakeLong() bool {
	const calls, watchers, historyBytes = 128, 16, 32 << 10
	return m.gateway.long > 0 || m.gateway.pending > calls || m.watchers.count > watchers ||
		m.state != nil && m.state.ExcessHistory() > historyBytes
}

// RepeatReads asks for a new read index for the reads that wait for the state.
func (g *Gateway) RepeatReads(now time.Duration, fx *Effects) {
	g.resetReadIndex()
	g.proceed(now, fx)
}

// HandleEntries answers reads after the state has changed, as many as may come at once.
func (g *Gateway) HandleEntries(now time.Duration, fx *Effects) {
	g.answerPlaced(now, fx)
	if !g.canRead() {
		if len(g.waiting) > 0 { // they may have waited for the state to catch up
			g.proceed(now, fx)
		}
		return
	}
	for bytes := 0; len(g.reading) > 0 && bytes < readBytes; g.reading = g.reading[1:] {
		r := &g.reading[0]
		g.finish(r, g.read(now, r), fx)
		if r.call == nil {
			bytes += len(fx.Replies[len(fx.Replies)-1].Body)
		} else if r.isLong() {
			bytes += readBytes / 8
		}
	}
	g.proceed(now, fx)
}

// canRead reports whether the state answers the oldest reads.
func (g *Gateway) canRead() bool {
	return len(g.reading) > 0 && g.readID == 0 && g.state != nil && g.position <= g.state.Index()
}

// resetReadIndex forgets the position for reads. Entries before it may be lost with the last configuration, or belong
// to other data.
func (g *Gateway) resetReadIndex() {
	if g.readID == 0 {
		g.reads, g.reading = append(g.reading, g.reads...), nil
	}
	if len(g.placed) > 0 {
		g.reads, g.placed = append(g.placed, g.reads...), nil
		slices.SortStableFunc(g.reads, func(a, b request) int { return cmp.Compare(a.until, b.until) })
	}
}

// read answers a request that changes nothing from the state.
func (g *Gateway) read(now time.Duration, r *request) Answer {
	switch {
	case r.call != nil:
		g.readStore(r.call)
		return Answer{}
	case r.isHidden(g.state):
		return r.hidden()
	case r.Do == DoExport:
		return g.export(now, r)
	}
	return r.addRevision(g.state, r.read(g.state, r.most))
}

// settle looks up the registration and the outcomes of the open operations in the state. applied is the last update;
// nil: the gateway may have missed updates.
func (g *Gateway) settle(now time.Duration, applied *data.Applied, fx *Effects) {
	if g.client == 0 {
		g.client = g.state.Registration(g.id)
		if g.client == 0 {
			return
		}
		g.number, _ = g.state.Client(g.client, g.id)
		g.registering, g.moved, g.resends = false, now, 0
	}
	last, ok := g.state.Client(g.client, g.id)
	if !ok {
		g.unregistered(now, applied != nil, fx)
		return
	}
	for len(g.open) > 0 && g.oldest() <= last {
		r, a := &g.open[0], g.state.Answer(g.client, g.oldest())
		var result *data.Result
		if applied != nil && applied.Number == g.oldest() {
			result = applied.Result
		}
		switch {
		case r.over:
		case r.Exact != nil:
			g.finish(r, g.exactOutcome(r, a), fx)
		case r.Do == DoImport:
			g.finish(r, g.importOutcome(r, a, result), fx)
		case r.call == nil:
			g.finish(r, g.outcome(r, a), fx)
		default:
			g.settleCall(r.call, a, result)
			g.finish(r, Answer{}, fx)
		}
		*r = request{}
		g.open, g.moved, g.resends = g.open[1:], now, 0
	}
}

// outcome returns the answer to a request that the data has answered.
func (g *Gateway) outcome(r *request, a data.Answer) Answer {
	if a.Outcome == data.Invalid && data.NeedsRules(r.encoded()) > g.state.Rules() {
		return Answer{Outcome: Refused, Text: whyNoRules(g.noUpgrade)}
	}
	return r.addRevision(g.state, r.outcome(g.state, a))
}

// oldest is the number of open[0].
func (g *Gateway) oldest() uint64 { return g.number - uint64(len(g.open)) + 1 }

// unregistered handles the end of the registration. The operations that were open then never take effect, so they are
// retransmitted under another one. But if the gateway has missed updates, they may have taken effect before.
func (g *Gateway) unregistered(now time.Duration, seen bool, fx *Effects) {
	var again []request
	for i := range g.open {
		if r := &g.open[i]; seen && !r.over {
			again = append(again, *r)
		} else {
			g.finish(r, Answer{Outcome: Unknown, Text: "the outcome is unknown, and the change may have taken effect; read the value before you try again"}, fx)
		}
	}
	g.client, g.number, g.open = 0, 0, nil
	g.waiting = append(again, g.waiting...)
	for i := range g.waiting {
		g.waiting[i].until = now + patience
	}
}

// proceed sends what can be sent.
func (g *Gateway) proceed(now time.Duration, fx *Effects) {
	if !g.status.Commits || g.state == nil {
		return
	}
	if len(g.reads) > 0 && g.readID == 0 && len(g.reading) == 0 {
		g.readIDs++
		g.readID = g.id + g.readIDs
		g.reading, g.reads = g.reads, nil
		g.requestReadIndex(now, fx)
	}
	if len(g.waiting) > 0 && g.client == 0 && !g.registering {
		g.registering = true
		g.send(now, data.AppendRegister(nil, g.id), fx)
	}
	if g.client == 0 {
		return
	}
	for i, r := range g.waiting {
		if r.unruled && r.Space == data.StoreSpace && g.state.Index() < g.current { // a guard may be still to come
			g.waiting = g.waiting[i:]
			return
		}
		if r.isHidden(g.state) {
			g.finish(&r, r.hidden(), fx)
			continue
		}
		if r.call != nil && g.state.Store() == nil { // data of rules 1 would never answer it
			r.call.Err = g.whyNoStore()
			g.finish(&r, Answer{}, fx)
			continue
		}
		why := g.importObstacle(&r)
		if why != "" { // likewise
			g.finish(&r, Answer{Outcome: Refused, Text: why}, fx)
			continue
		}
		r.until = now + patience
		g.open = append(g.open, r)
		g.number++
		g.send(now, g.update(len(g.open)-1), fx)
	}
	g.waiting = nil
}

func (g *Gateway) requestReadIndex(now time.Duration, fx *Effects) {
	fx.ReadIndexes = append(fx.ReadIndexes, g.readID)
	g.moved = now
}

func (g *Gateway) send(now time.Duration, update []byte, fx *Effects) {
	fx.Updates = append(fx.Updates, update)
	g.moved = now
}

// update encodes an open operation. If its sender has given up, it is a cancellation, so that it does not take effect
// later.
func (g *Gateway) update(i int) []byte {
	r := &g.open[i]
	o := data.Operation{Client: g.client, Number: g.oldest() + uint64(i), Confirmed: g.oldest() - 1, Space: r.Space, Object: r.object()}
	if r.over {
		return o.AppendCancel(nil)
	}
	if r.call != nil {
		return o.AppendStore(nil, r.arguments)
	}
	return r.append(nil, &o)
}

// resend repeats at most n operations that have no answer.
func (g *Gateway) resend(now time.Duration, n int, fx *Effects) {
	if g.readID != 0 {
		g.requestReadIndex(now, fx)
	}
	if g.registering {
		g.send(now, data.AppendRegister(nil, g.id), fx)
	}
	for i := range n {
		g.send(now, g.update(i), fx)
	}
}

// underWay reports whether updates or a read index request were sent, and have no answer.
func (g *Gateway) underWay() bool { return g.readID != 0 || g.registering || len(g.open) > 0 }

// Deadline is when Advance must be called next; zero: never.
func (g *Gateway) Deadline() (at time.Duration) {
	for _, list := range [][]request{g.waiting, g.reads, g.reading, g.placed, g.open[g.given():]} {
		if len(list) > 0 {
			at = evs.Sooner(at, list[0].until)
		}
	}
	if g.canRead() {
		at = evs.Sooner(at, max(g.moved, 1)) // at once
	}
	for _, e := range g.exports {
		at = evs.Sooner(at, e.until)
	}
	if g.status.Commits && g.underWay() {
		at = evs.Sooner(at, g.moved+resendTime<<g.resends)
	}
	return at
}

// given returns the number of open operations whose senders have given up. They are the oldest.
func (g *Gateway) given() (n int) {
	for n < len(g.open) && g.open[n].over {
		n++
	}
	return n
}

// Advance handles all timers that are due at now.
func (g *Gateway) Advance(now time.Duration, fx *Effects) {
	g.HandleEntries(now, fx)
	g.exports = slices.DeleteFunc(g.exports, func(e *export) bool { return e.until <= now })
	for _, list := range []*[]request{&g.waiting, &g.reads, &g.reading, &g.placed} {
		for len(*list) > 0 && (*list)[0].until <= now {
			text := g.status.Text
			if g.status.Commits || text == "" {
				text = "the daemons did not answer in time"
			}
			g.finish(&(*list)[0], Answer{Outcome: NoMajority, Text: "nothing was done: " + text}, fx)
			*list = (*list)[1:]
		}
	}
	for i := g.given(); i < len(g.open) && g.open[i].until <= now; i++ {
		g.finish(&g.open[i], Answer{Outcome: Unknown, Text: fmt.Sprintf("no majority has confirmed the change within "+
			"%v, and it may have taken effect; read the value before you try again", patience)}, fx)
		g.open[i].over = true
		// The gateway retransmits only a cancellation.
		g.open[i].Value, g.open[i].Bytes, g.open[i].If, g.open[i].Then = nil, nil, nil, nil
		g.open[i].call, g.open[i].arguments, g.open[i].imported = nil, nil, nil
		g.open[i].Exact = nil
	}
	if g.status.Commits && g.underWay() && now >= g.moved+resendTime<<g.resends {
		g.resends = min(g.resends+1, maxResends)
		n, bytes := 0, 0
		for n < len(g.open) && bytes < resendBytes {
			bytes += g.open[n].size
			n++
		}
		g.resend(now, n, fx)
	}
}

// finish answers a request that waited.
func (g *Gateway) finish(r *request, a Answer, fx *Effects) {
	if r.over {
		return
	}
	g.pending--
	g.bytes -= r.size
	if r.isLong() {
		g.long--
	}
	switch {
	case r.isLift:
		g.lift.underWay = false
	case r.call != nil:
		fx.end(r.call, g.state, errorOf(&a))
	default:
		reply(fx, r, a)
	}
}

// reply answers a request.
func reply(fx *Effects, r *request, a Answer) {
	a.ID = r.ID
	fx.Replies = append(fx.Replies, JSONReply{r.from, a.encode(r.most), r.size})
}
