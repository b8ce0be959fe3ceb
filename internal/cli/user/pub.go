// SPDX-License-Identifier: Apache-2.0

package user

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"evensong/client"
	"evensong/internal/cli"
	"evensong/internal/proto/frame"
	"evensong/internal/shared/amount"
)

// Publication holds the settings of "evensong pub". It sends one message, or a message for each line of an input.
type Publication struct {
	cli.Options
	Groups  []string
	Message []byte
	// Lines, if not nil, replaces Message: each line is a message, without its line end.
	Lines   io.Reader
	Service client.Service
	Type    int16
	// Repeat is the number of copies of each message. Zero means one.
	Repeat int
	// Rate is the maximum number of messages per second. Zero means no limit.
	Rate float64
	// Notices, if not nil, gets warnings, and a line when the session moves to another daemon.
	Notices io.Writer
}

// farewell is a message that a session sends to itself after its last request. Messages of one sender keep their order,
// so when it comes back, all earlier requests were ordered or refused.
var farewell = []byte("evensong: end")

const farewellType = 0x7EAD

// isFarewell reports whether ev is the farewell of session me, delivered or refused. In the Evensong protocol, a
// refusal has only the destination. The session sends nothing else to itself.
func isFarewell(ev client.Event, me string) bool {
	switch ev := ev.(type) {
	case *client.Message:
		return ev.Sender == me && ev.Type == farewellType && bytes.Equal(ev.Data, farewell)
	case *client.Rejected:
		return ev.Type == farewellType && bytes.Equal(ev.Data, farewell) || ev.Reason != "" && ev.Request == client.RequestMulticast && ev.GroupName() == me
	}
	return false
}

// Publish sends the messages, and returns the number of those that the daemons have ordered. When ctx ends, it sends no
// more, and waits for the messages that it has sent, for at most Options.Timeout. A goroutine can stay blocked in a
// Read of Lines.
//
// With several addresses, it continues at another daemon when the session is lost. Messages that were sent shortly
// before may be missing, so Publish then returns an error at the end.
func Publish(ctx context.Context, p Publication) (sent int, err error) {
	if len(cli.Addresses(p.Address)) > 1 {
		conn, err := watch(ctx, &p.Options)
		if err != nil {
			return 0, cli.Explain(err, p.Options)
		}
		patience(conn, true)
		notify(conn, noticesTo(p.Notices))
		return publish(ctx, conn, p)
	}
	conn, err := cli.Dial(ctx, p.Options)
	if err != nil {
		return 0, cli.Explain(err, p.Options)
	}
	return publish(ctx, conn, p)
}

func publish(ctx context.Context, conn Conn, p Publication) (sent int, err error) {
	defer func() { err = cmp.Or(err, cli.Explain(conn.Close(), p.Options)) }()
	receive, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	sending, stop := context.WithCancel(ctx)
	defer stop()
	refused, moves := 0, 0
	var finished atomic.Bool // all messages were sent
	done := make(chan error, 1)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel(nil)
	wg.Go(func() {
		defer stop() // without a receiver, no message is confirmed
		var err error
		refused, moves, err = p.awaitFarewell(receive, conn, &finished)
		done <- err
	})
	sent, err = p.sendAll(sending, conn)
	if errors.Is(err, context.Canceled) {
		patience(conn, false) // perhaps the daemon has ended
	}
	if err == nil || errors.Is(err, context.Canceled) {
		finished.Store(true)
		err = conn.Multicast(receive, client.Agreed, farewellType, farewell, conn.PrivateGroup())
		if errors.Is(err, errNoSession) {
			err = context.Canceled
		}
		if err == nil {
			timeout := p.Patience()
			late := time.AfterFunc(timeout, func() {
				cancel(unconfirmed{"the daemon did not confirm the last message", timeout})
			})
			err = <-done
			late.Stop()
			if cause := context.Cause(receive); err != nil && cause != nil {
				err = cause
			}
		}
	}
	if err != nil {
		return sent, cli.Explain(err, p.Options)
	}
	if refused > 0 {
		return sent - refused, cli.Exit(cli.ExitRefused, fmt.Errorf("the daemon's access rules refused %d of %s", refused, amount.Of(sent, "message")))
	}
	if moves > 0 {
		return sent, cli.Exit(cli.ExitFailure, errors.New("a session was lost while sending; the last messages before the loss may not have been delivered"))
	}
	return sent, nil
}

// awaitFarewell receives until the last message has returned. It counts refused messages, and moves to another daemon.
// It repeats a farewell that was lost with its session.
func (p *Publication) awaitFarewell(ctx context.Context, conn Conn, finished *atomic.Bool) (refused, moves int, err error) {
	for {
		ev, err := conn.Next(ctx)
		if err != nil {
			return refused, moves, err
		}
		if isFarewell(ev, conn.PrivateGroup()) {
			return refused, moves, nil
		}
		switch ev.(type) {
		case *client.Rejected:
			refused++
		case *client.Lost:
			notice(p.Notices, ev)
		case *client.Moved:
			moves++
			notice(p.Notices, ev)
			if r, ok := conn.(*roaming); ok && finished.Load() {
				// This does not wait for a session. An error means that this one is lost, too: Next reports that.
				_ = r.Roamer.Multicast(ctx, client.Agreed, farewellType, farewell, r.PrivateGroup())
			}
		}
	}
}

// sendAll sends the message or all lines.
func (p *Publication) sendAll(ctx context.Context, conn Conn) (sent int, err error) {
	pace := newPace(p.Rate)
	send := func(data []byte) error {
		for range max(p.Repeat, 1) {
			if err := pace.wait(ctx); err != nil {
				return err
			}
			if err := conn.Multicast(ctx, p.Service, p.Type, data, p.Groups...); err != nil {
				return err
			}
			sent++
		}
		return nil
	}
	if p.Lines == nil {
		err = send(p.Message)
		return sent, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	encoding := encodingWarner{warn: p.warn}
	for l := range readMessages(ctx, p.Lines, largest(conn, len(p.Groups))) {
		if l.err != nil {
			return sent, l.err
		}
		message := []byte(l.text)
		encoding.check(message)
		err = send(message)
		if err != nil {
			return sent, err
		}
	}
	return sent, ctx.Err()
}

// warn writes a line to Notices.
func (p *Publication) warn(text string) {
	if p.Notices != nil {
		fmt.Fprintln(p.Notices, text)
	}
}

// largest is the maximum size of a message to this number of groups.
func largest(conn Conn, groups int) int {
	if c, ok := conn.(interface {
		Session() (client.Session, bool)
	}); ok {
		if s, native := c.Session(); native {
			return s.MaxMessage
		}
	}
	return client.MaxMessage - frame.NameSize*groups
}

// readLine returns the next line with its end. It stops early in a line that is longer than limit.
func readLine(r *bufio.Reader, limit int) (line []byte, err error) {
	for {
		part, err := r.ReadSlice('\n')
		line = append(line, part...)
		if !errors.Is(err, bufio.ErrBufferFull) || len(line) > limit+len("\r\n") {
			return line, err
		}
	}
}

// readMessages iterates over the lines of an input, without their ends. An error comes last. When ctx ends, the
// iteration ends, but its goroutine can stay blocked in a Read.
func readMessages(ctx context.Context, in io.Reader, limit int) func(yield func(line) bool) {
	lines := make(chan line)
	go func() {
		defer close(lines)
		r := bufio.NewReaderSize(in, 64<<10)
		for n := 1; ; n++ {
			text, err := readLine(r, limit)
			l := line{text: string(bytes.TrimSuffix(bytes.TrimSuffix(text, []byte("\n")), []byte("\r")))}
			switch {
			case len(l.text) > limit:
				hint := ""
				if limit < client.MaxMessage {
					hint = "for longer messages, use the Evensong protocol: write evensong:// before the address of -s"
				}
				l.err = &cli.ExitError{Code: cli.ExitFailure, Hint: hint,
					Err: fmt.Errorf("line %d is longer than %d bytes; only the lines before it were sent", n, limit)}
			case errors.Is(err, io.EOF) && len(text) == 0:
				return
			case err != nil && !errors.Is(err, io.EOF):
				l.err = fmt.Errorf("read line %d: %w", n, err)
			}
			select {
			case lines <- l:
			case <-ctx.Done():
				return
			}
			if err != nil || l.err != nil {
				return
			}
		}
	}()
	return func(yield func(line) bool) {
		for {
			select {
			case l, ok := <-lines:
				if !ok || !yield(l) {
					return
				}
			case <-ctx.Done():
				return
			}
		}
	}
}

// pace limits the number of steps per second. The first step does not wait.
type pace struct {
	every time.Duration // zero: no limit
	next  time.Time
}

func newPace(perSecond float64) *pace {
	p := &pace{}
	if perSecond > 0 {
		p.every = time.Duration(float64(time.Second) / perSecond)
		p.next = time.Now()
	}
	return p
}

// wait returns when the next step is due. After a delay, it permits a burst of at most 100 ms of steps.
func (p *pace) wait(ctx context.Context) error {
	if p.every == 0 {
		return nil
	}
	now := time.Now()
	if behind := now.Add(-100 * time.Millisecond); p.next.Before(behind) {
		p.next = behind
	}
	if early := p.next.Sub(now); early > 0 {
		if err := cli.Pause(ctx, early); err != nil {
			return err
		}
	}
	p.next = p.next.Add(p.every)
	return nil
}
