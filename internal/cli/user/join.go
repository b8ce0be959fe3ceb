// SPDX-License-Identifier: Apache-2.0

package user

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"evensong/client"
	"evensong/internal/cli"
	"evensong/internal/shared/amount"
	"evensong/internal/shared/termsafe"
)

// Conversation holds the settings of "evensong join".
type Conversation struct {
	cli.Options
	Group   string
	Service client.Service // of the user's messages
	Color   bool
}

// Converse joins the group, prints its messages and views, and sends each line of in. It ends with in, ctx or the
// session. At the end of in, it waits until all its messages have come back, and leaves the group. A goroutine can stay
// blocked in a Read of in. Refused requests are an error, and are printed to errOut, as with Run.
// Converse also fails if the group uses flush.
func Converse(ctx context.Context, c Conversation, in io.Reader, out, errOut io.Writer) error {
	conn, err := watch(ctx, &c.Options)
	if err != nil {
		return cli.Explain(err, c.Options)
	}
	scr, restore := newScreen(in, out, errOut)
	defer restore()
	notify(conn, scr.print)
	return cli.Explain(converse(ctx, conn, c, scr), c.Options)
}

// talkHelp lists the commands that a user can type. In a pipe, every line is a message.
const talkHelp = "/members lists the members, /quit or Ctrl-D leaves, //text sends /text"

func converse(ctx context.Context, conn Conn, c Conversation, scr screen) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s := newSession(conn, scr)
	t := &talk{narrator: narrator{me: conn.PrivateGroup(), brief: true}, color: c.Color, left: make(chan struct{}), lost: s.lost,
		over: make(chan struct{})}
	s.tell = t.tell
	s.onFlush = cannotStay
	defer func() {
		cancel()
		if t.late != nil {
			t.late.Stop()
		}
		s.receiveOff()
		scr.setPrompt("")
		err = cmp.Or(err, conn.Close(), s.refusals())
		if err == nil && !scr.interactive() { // on a terminal, the user sees which lines have come back
			err = t.unconfirmed()
		}
	}()
	go s.readLines(ctx)
	if scr.interactive() {
		scr.print(fmt.Sprintf("you are %s; each line is sent to %s. %s", t.me, termsafe.Name(c.Group), talkHelp))
	}
	if err := conn.Join(ctx, c.Group); err != nil {
		return err
	}
	s.receiveOn(ctx)
	encoding := encodingWarner{warn: scr.complain}
	for {
		text, err := s.ask(ctx, prompt)
		switch {
		case err == nil:
		case errors.Is(err, errLineTooLong):
			t.unsent++
			scr.print(err.Error())
			continue
		case errors.Is(err, io.EOF) && !errors.Is(err, client.ErrConnectionClosed):
			return t.leave(ctx, s, c)
		default:
			return err
		}
		if scr.interactive() && strings.HasPrefix(text, "/") {
			switch word := strings.TrimSpace(text); {
			case word == "/quit" || word == "/q":
				return t.leave(ctx, s, c)
			case word == "/members" || word == "/m":
				scr.print(t.members())
				continue
			case strings.HasPrefix(text, "//"):
				text = text[1:]
			default:
				scr.print("unknown command " + termsafe.Name(word) + "; " + talkHelp)
				continue
			}
		}
		if text == "" && scr.interactive() {
			continue
		}
		message := []byte(text)
		encoding.check(message)
		err = conn.Multicast(ctx, c.Service, 0, message, c.Group)
		switch {
		case err == nil:
			t.sent++
			if scr.interactive() {
				t.expect(scr)
			}
		case isMistake(err):
			t.unsent++
			scr.print(err.Error())
		default:
			return err
		}
	}
}

// talk describes the events of a conversation. The receiver calls tell, and the loop calls the other methods.
type talk struct {
	narrator
	color bool
	left  chan struct{} // closed when the daemons have ordered the own leave
	lost  chan error    // ends the conversation

	sent   int          // messages of this user; belongs to the loop
	back   atomic.Int64 // of these, the ones that were delivered or refused
	unsent int          // lines that could not be sent; belongs to the loop
	late   *time.Timer  // see expect; belongs to the loop
	moved  bool         // to another daemon, at least once; belongs to the receiver

	mu   sync.Mutex
	now  []string      // the members, in order
	over chan struct{} // closed when the session is lost; each session has its own
}

// tell describes an event. For a message, it returns only the sender and the text, unlike the narrator.
func (t *talk) tell(ev client.Event) string {
	switch ev := ev.(type) {
	case *client.Message:
		who := termsafe.Name(ev.Sender)
		if ev.Sender == t.me {
			who += " (you)"
			t.back.Add(1)
		}
		head := paint(t.color, colorName, who)
		if strings.HasPrefix(ev.GroupName(), "#") {
			head += " to you alone"
		}
		if data := describeData(ev.Data); data != "" {
			return head + data
		}
		return head + " sent an empty message"
	case *client.View:
		t.mu.Lock()
		t.now = ev.Members
		t.mu.Unlock()
	case *client.Lost:
		t.moved = true
		t.mu.Lock()
		close(t.over)
		t.mu.Unlock()
	case *client.Moved:
		t.mu.Lock()
		t.me = ev.PrivateGroup
		t.now = nil
		t.renewOver()
		t.mu.Unlock()
	case *client.Peers:
		return "" // a list of daemons does not concern the group; its views name lost members
	case *client.SelfLeave:
		close(t.left) // once: we leave one group, once
	case *client.Rejected:
		// after a refused join or leave, no further event ends the conversation
		if ev.Request != client.RequestMulticast {
			select {
			case t.lost <- cli.Exit(cli.ExitRefused, errors.New(describe(ev, t.me))):
			default:
			}
			return "" // the caller prints the error
		}
		t.back.Add(1)
	}
	return paint(t.color, colorOf(ev), t.narrator.tell(ev))
}

// renewOver replaces the channel of a lost session. The caller holds the lock.
func (t *talk) renewOver() {
	select {
	case <-t.over:
		t.over = make(chan struct{})
	default:
	}
}

// patienceWithLines is the time after which the user learns that no line comes back.
const patienceWithLines = 5 * time.Second

// expect waits for a line that was sent. Without an answer, the program would look as if it hung.
func (t *talk) expect(scr screen) {
	if t.late != nil {
		t.late.Stop()
	}
	before := t.back.Load()
	t.late = time.AfterFunc(patienceWithLines, func() {
		if t.back.Load() == before {
			scr.print("your last line has not come back yet: the daemon does not respond, or waits for another daemon")
		}
	})
}

// members lists the members of the group in one line.
func (t *talk) members() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.now) == 0 {
		return "no view yet"
	}
	return amount.Of(len(t.now), "member") + ": " + memberList(t.now, t.me)
}

// unconfirmed is an error if lines were not sent, or may have been lost with a session. The receiver must have ended.
func (t *talk) unconfirmed() error {
	if n := t.sent - int(t.back.Load()); t.moved && n > 0 {
		return cli.Exit(cli.ExitFailure, fmt.Errorf("a session was lost, and %s may not have been delivered", amount.Of(n, "message")))
	}
	if t.unsent > 0 {
		return cli.Exit(cli.ExitFailure, fmt.Errorf("could not send %s, as printed above", amount.Of(t.unsent, "line")))
	}
	return nil
}

// leave leaves the group, and waits until the daemon confirms it. By then, all earlier messages have come back. It does
// not wait while it has no session, because a session that begins after the leave does not join the group.
func (t *talk) leave(ctx context.Context, s *session, c Conversation) error {
	t.mu.Lock()
	roamer, roams := s.conn.(interface{ Conn() *client.Conn })
	if roams && roamer.Conn() != nil { // a new session takes messages before the receiver has handled its Moved
		t.renewOver()
	}
	over := t.over
	t.mu.Unlock()
	if err := s.conn.Leave(ctx, c.Group); err != nil {
		return err
	}
	timeout := c.Patience()
	late := time.NewTimer(timeout)
	defer late.Stop()
	select {
	case <-t.left:
		return nil
	case <-over:
		return nil
	case err := <-s.lost:
		return err
	case <-late.C:
		return unconfirmed{"the daemon did not confirm the leave", timeout}
	case <-ctx.Done():
		return ctx.Err()
	}
}
