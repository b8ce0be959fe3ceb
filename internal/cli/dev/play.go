// SPDX-License-Identifier: Apache-2.0

package dev

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"evensong/client"
	"evensong/internal/cli"
)

// settleTime is how long a step waits for its views. Then it shows the present ones.
const settleTime = 15 * time.Second

// A talker sends numbers while its daemon crashes. The crash comes when the others have received enough numbers. The
// talker sends at most most of them.
const (
	enough = 10
	most   = 10_000
)

// playground performs the user's steps.
type playground struct {
	c      *cluster
	ms     []*member
	p      *printer
	join   string          // the command that joins the group
	done   map[string]bool // verbs that the user has tried, and other suggestions
	ending bool            // the user follows the suggestion to kill all daemons
	// pause is the time between two lines of the conversation.
	pause time.Duration
}

// play performs the user's steps, one after the other, until ctx ends. Each waits until the views show its effects.
func (g *playground) play(ctx context.Context, lines <-chan string) {
	g.settle(ctx) // the first view of all three
	if ctx.Err() == nil {
		g.p.strong("Next: %s", g.next())
	}
	g.rest(ctx)
	for {
		news := g.c.news.next()
		if now := look(g.c, g.ms); now.whole() && g.isNew(now.guest()) {
			g.p.strong("Next: %s", g.next())
		}
		select {
		case <-ctx.Done():
			return
		case <-news:
		case line := <-lines:
			g.follow(ctx, line)
			g.rest(ctx)
		}
	}
}

// rest adds some lines of conversation before a step from a pipe, because its user cannot wait.
func (g *playground) rest(ctx context.Context) {
	if g.p.screen == nil {
		_ = cli.Pause(ctx, time.Duration(len(talkers))*g.pause) // the end of ctx only shortens the pause
	}
}

// follow performs the step in a line.
func (g *playground) follow(ctx context.Context, line string) {
	what, err := parse(line)
	switch {
	case err != nil:
		g.p.strong("%v", err)
	case what.verb == "help":
		g.p.help()
	case what.verb == "quit":
		g.p.stop()
	default:
		line = strings.Join(strings.Fields(line), " ")
		g.p.strong("> %s", line)
		g.p.doing(line)
		g.perform(ctx, what)
		g.p.doing("")
	}
}

// perform performs one step, and shows the result.
func (g *playground) perform(ctx context.Context, what step) {
	g.c.quiet.Store(true)
	defer func() { g.c.quiet.Store(!look(g.c, g.ms).whole()) }()
	before := look(g.c, g.ms)
	var lost *lastWords
	var err error
	switch what.verb {
	case "kill":
		lost, err = g.kill(ctx, what.daemon)
	case "pause":
		err = g.c.pause(what.daemon)
	case "start":
		if err = g.c.start(ctx, what.daemon); err == nil {
			g.c.await(ctx, func() bool { return g.c.condition(what.daemon) == running })
		}
	case "cut":
		err = g.c.cutOff(ctx, what.daemon)
	case "heal":
		if before.cut == nil && before.settled() {
			err = errors.New("the network has no cut; try: cut c")
			break
		}
		err = g.c.heal(ctx)
	}
	if err != nil && ctx.Err() == nil {
		g.p.strong("%v", err)
		return
	}
	done := g.settle(ctx)
	if ctx.Err() != nil {
		return
	}
	g.done[what.verb] = true
	g.ending = g.ending && what.verb == "kill"
	now := look(g.c, g.ms)
	all := append(now.describe(), lost.tell(g.ms, now)...)
	all = append(all, remark{text: lesson(what, before, now)})
	if !done {
		all = append(all, remark{text: "The daemons have not settled yet."})
	}
	g.p.all(all)
	g.p.strong("Next: %s", g.next())
}

// next suggests a step, for a user who tries one after the other.
func (g *playground) next() string {
	now := look(g.c, g.ms)
	if i := slices.Index(now.daemons, running); g.ending && i >= 0 {
		return g.name("kill " + names[i])
	}
	g.ending = false
	if i := slices.IndexFunc(now.daemons, func(d condition) bool { return d != running }); i >= 0 {
		return g.name("start " + names[i])
	}
	guest := now.guest()
	switch {
	case now.cut != nil:
		return g.name("heal")
	case g.isNew(guest):
		g.done["move"] = true
		return g.name("kill "+names[guest]) + ". Your program moves to another daemon"
	case !g.done["kill"]:
		return g.name("kill c")
	case !g.done["cut"]:
		return g.name("cut c")
	case !g.done["pause"]:
		return g.name("pause b")
	case guest < 0 && !g.done["join"]:
		g.done["join"] = true
		return "in another terminal: " + g.join
	case !g.done["end"]:
		g.done["end"], g.ending = true, true
		return g.name("kill a") + ", then the others. The count survives"
	}
	return "what you like. " + g.name("quit") + " ends the demo"
}

// isNew reports whether the user's first program has joined, at this daemon.
func (g *playground) isNew(guest int) bool { return guest >= 0 && !g.done["move"] }

// name adds the keys to a step if the user has keys.
func (g *playground) name(step string) string {
	verb, daemon, _ := strings.Cut(step, " ")
	switch {
	case g.p.screen == nil:
		return step
	case daemon == "":
		return fmt.Sprintf("%s (press %s)", step, verb[:1])
	}
	return fmt.Sprintf("%s (press %s, then %s)", step, verb[:1], daemon)
}

// lastWords describes the numbers that a talker sent while its daemon crashed.
type lastWords struct{ daemon, speaker, sent int }

// kill stops a daemon while its talker sends numbers to the others. It returns nil if none could.
func (g *playground) kill(ctx context.Context, i int) (*lastWords, error) {
	var others []string
	var speaker *client.Conn
	words := &lastWords{daemon: i}
	for k, m := range g.ms {
		m.mu.Lock()
		m.heard = 0
		conn, at := m.conn, m.at
		m.mu.Unlock()
		switch {
		case conn == nil || g.c.condition(at) != running:
		case at != i:
			others = append(others, conn.PrivateGroup())
		default:
			speaker, words.speaker = conn, k
		}
	}
	if speaker == nil || len(others) == 0 {
		return nil, g.c.kill(i)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for n := 1; n <= most; n++ {
			if speaker.Multicast(ctx, client.Agreed, numbers, strconv.AppendInt(nil, int64(n), 10), others...) != nil {
				return
			}
			words.sent = n
			time.Sleep(50 * time.Microsecond) // so that the crash comes between two of them, not after all
		}
	}()
	heard, stop := context.WithTimeout(ctx, time.Second) // during a partition, none may arrive
	defer stop()
	g.c.await(heard, func() bool {
		return slices.ContainsFunc(g.ms, func(m *member) bool { return m.lastHeard() >= enough })
	})
	err := g.c.kill(i)
	<-done
	return words, err
}

// tell compares the numbers that the others have received.
func (w *lastWords) tell(ms []*member, now *scene) []remark {
	if w == nil {
		return nil
	}
	var by who
	first, same := -1, true
	for i, m := range ms {
		if i == w.speaker || m.lastHeard() == 0 {
			continue
		}
		by[i] = true
		if first < 0 {
			first = m.lastHeard()
		}
		same = same && m.lastHeard() == first
	}
	to := "both"
	if by.size() == 1 {
		to = talkers[slices.Index(by[:], true)]
	}
	speaker := talkers[w.speaker]
	sent := remark{text: fmt.Sprintf("As %s crashed, %s sent %d more messages, not shown here.", names[w.daemon], speaker, w.sent)}
	switch {
	case first < 0:
		return nil
	case same && first == w.sent:
		return []remark{sent, {by, "All reached " + to + "."}}
	case same:
		return []remark{sent, {by, fmt.Sprintf("The first %d reached %s.", first, to)},
			{text: "Each message of a lost member reaches all others, or none."}}
	case now.cut == nil:
		return []remark{{by, fmt.Sprintf("These members received DIFFERENT messages of %s. Please report this bug.", speaker)}}
	}
	return nil // each side of a partition has its own
}

// lesson explains what a step shows about virtual synchrony.
func lesson(what step, before, now *scene) string {
	switch {
	case len(now.sides()) == 0:
		return "A quorum that starts again knows the newest count."
	case !now.anyMajority():
		return "A quorum may continue elsewhere. So a minority changes no data."
	case !before.anyMajority():
		return "A quorum is back. It has each line that was counted before."
	case what.verb == "kill" && now.talkers[what.daemon].at < 0:
		return "Its program joins again when it reaches a daemon."
	case what.verb == "kill":
		return "Its program joins again through another daemon, as a new member."
	case what.verb == "pause":
		return "Paused or crashed? The others cannot tell, and exclude it."
	case what.verb == "start" && before.daemons[what.daemon] == paused && before.talkers[what.daemon].at == what.daemon:
		return "Its member never receives what the others said meanwhile."
	case what.verb == "start":
		return "A new member receives only what follows its first view."
	case what.verb == "cut":
		return "No message crosses the cut. Each side has its own order."
	}
	return "Lines said during the cut stay on their side. The count has all."
}

// settle waits until all talkers have the expected views, and the shared count has their lines. It returns false if
// that takes too long, or if ctx has ended.
func (g *playground) settle(ctx context.Context) bool {
	if !g.c.await(ctx, func() bool { return look(g.c, g.ms).settled() }) {
		return false
	}
	then := look(g.c, g.ms)
	return g.c.await(ctx, func() bool { return look(g.c, g.ms).hasCounted(then) })
}

// await waits until f is true. It calls f after each change, and every 20 ms.
func (c *cluster) await(ctx context.Context, f func() bool) bool {
	ctx, stop := context.WithTimeout(ctx, settleTime)
	defer stop()
	for {
		next := c.news.next()
		if f() {
			return true
		}
		select {
		case <-ctx.Done():
			return false
		case <-next:
		case <-time.After(20 * time.Millisecond): // the shared count changes without a signal
		}
	}
}
