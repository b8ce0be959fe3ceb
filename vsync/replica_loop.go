// SPDX-License-Identifier: Apache-2.0

package vsync

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"

	"evensong/client"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/transfer"
)

// errStopped ends the loop when the program has closed the session or left the group.
var errStopped = errors.New("stopped by the program")

// replicaLoop connects a transfer machine to a session and to the program's callbacks.
type replicaLoop struct {
	Replica
	conn    *Conn
	group   string
	view    client.ViewID
	machine *transfer.Machine
	fx      transfer.Effects
}

func (l *replicaLoop) run(ctx context.Context) error {
	err := sessionError(l.conn.Join(ctx, l.group))
	refusal, ok := errors.AsType[*client.Error](err)
	if ok && refusal.Reason == "membership" {
		err = nil // the program has joined already
	}
	for err == nil {
		err = l.receive(ctx)
		for i := 0; err == nil && i < len(l.fx); i++ { // Choose and Save append further effects
			err = l.perform(ctx, l.fx[i])
		}
		clear(l.fx)
		l.fx = l.fx[:0]
	}
	if errors.Is(err, errStopped) {
		return nil
	}
	return &client.Error{Op: op("replicate", l.group), Err: err}
}

// sessionError tells the end of this session from an error of a callback that also matches ErrClosed.
func sessionError(err error) error {
	if errors.Is(err, client.ErrClosed) {
		return errStopped
	}
	return err
}

// receive gives the machine its next input. Waiting events come before a timeout, so that a slow callback of this
// member does not make other members look silent.
func (l *replicaLoop) receive(ctx context.Context) error {
	wait := ctx
	at := l.machine.Deadline()
	if at != 0 {
		var cancel context.CancelFunc
		wait, cancel = context.WithTimeout(ctx, at-l.conn.now())
		defer cancel()
	}
	ev, err := l.conn.Next(wait)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err == nil:
		return l.handle(ev)
	case errors.Is(err, wait.Err()):
		l.machine.Advance(l.conn.now(), &l.fx)
		return nil
	}
	return sessionError(err)
}

func (l *replicaLoop) handle(ev Event) (err error) {
	if ev.GroupName() == l.group {
		switch ev := ev.(type) {
		case *Message:
			l.handleMessage(ev)
			return nil
		case *View:
			err = l.handleView(ev)
		case *GaveUp:
			err = errors.New(ev.String())
		case *Rejected:
			if ev.Request == client.RequestJoin {
				err = &client.Error{Code: client.ErrAuth, Detail: ev.String()}
			}
		case *SelfLeave:
			err = errStopped
			if ev.Evicted {
				err = errors.New("another member or an operator has evicted this member")
			}
		}
	}
	if l.Event != nil {
		l.Event(ev)
		return err
	}
	switch ev.(type) {
	case *Stuck, *Rejected:
		l.warn(errors.New(ev.String()))
	}
	return err
}

func (l *replicaLoop) handleMessage(m *Message) {
	ordered := m.Service&(client.Agreed|client.Safe) != 0
	switch {
	case ordered && m.Type == transferType:
		l.machine.HandleMessage(l.conn.now(), m.Sender, m.Data, &l.fx)
	case ordered && !m.Subgroup:
		l.machine.HandleUpdate(m.Sender, m.Type, m.Data, m, &l.fx)
	case l.Event != nil:
		l.Event(m)
	default:
		l.warn(fmt.Errorf("message of %s not applied: send it as Agreed or Safe to the whole group", m.Sender))
	}
}

func (l *replicaLoop) handleView(v *View) error {
	var summary []byte
	if l.Summary != nil {
		summary = l.Summary()
	}
	if len(summary) > transfer.MaxSummaryBytes {
		return fmt.Errorf("summary too long (%d > %d bytes)", len(summary), transfer.MaxSummaryBytes)
	}
	l.view = v.ID
	l.machine.HandleView(l.conn.now(), evs.ViewID(v.ID), v.Members, summary, &l.fx)
	return nil
}

func (l *replicaLoop) perform(ctx context.Context, e transfer.Effect) error {
	switch e.Action {
	case transfer.Send:
		return sessionError(l.conn.castInView(ctx, l.group, l.view, e.To, e.Data))
	case transfer.Apply:
		m := e.Update.(*Message)
		if e.Buffered {
			m = new(*m)
			m.Groups, m.Data = slices.Clone(m.Groups), slices.Clone(m.Data)
		}
		l.Apply(m)
	case transfer.Choose:
		l.machine.HandleChoice(l.choose(e.Candidates), &l.fx)
	case transfer.Save:
		var w chunkWriter
		err := l.Save(&w)
		if err != nil {
			l.warn(fmt.Errorf("save state: %w", err))
		}
		l.machine.HandleSaved(l.conn.now(), w.chunks, err, &l.fx)
	case transfer.Replace:
		if l.BeforeReplace != nil {
			l.BeforeReplace(outCandidate(e.Candidates[0]))
		}
	case transfer.Load:
		err := l.Load(new(net.Buffers(e.Chunks))) // the reader releases each chunk that it has read
		if err != nil {
			return fmt.Errorf("load state: %w", err)
		}
	case transfer.Ready:
		if l.Ready != nil {
			l.Ready()
		}
	case transfer.Warn:
		l.warn(e.Err)
	case transfer.Fail:
		return e.Err
	}
	return nil
}

func (l *replicaLoop) choose(all []transfer.Candidate) int {
	if l.Choose == nil {
		return 0
	}
	candidates := make([]Candidate, len(all))
	for i, c := range all {
		candidates[i] = outCandidate(c)
	}
	index := l.Choose(candidates)
	if index >= 0 && index < len(all) {
		for i, c := range all { // the program may have sorted the candidates
			if slices.Contains(candidates[index].Members, c.Members[0]) {
				return i
			}
		}
	}
	l.warn(fmt.Errorf("result %d of Choose is none of the %d candidates; using the default", index, len(all)))
	return 0
}

func outCandidate(c transfer.Candidate) Candidate {
	return Candidate{Members: slices.Clone(c.Members), Applied: c.Applied, Summary: slices.Clone(c.Summary)}
}

func (l *replicaLoop) warn(err error) {
	if l.Warn == nil {
		slog.Warn("vsync replica has a problem", "group", l.group, "reason", err)
		return
	}
	l.Warn(&client.Error{Op: op("replicate", l.group), Err: err})
}

// chunkWriter collects a snapshot in chunks, so that a growing snapshot is never copied.
type chunkWriter struct{ chunks [][]byte }

func (w *chunkWriter) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		if len(w.chunks) == 0 || len(w.chunks[len(w.chunks)-1]) == transfer.ChunkBytes {
			w.chunks = append(w.chunks, make([]byte, 0, transfer.ChunkBytes))
		}
		last := &w.chunks[len(w.chunks)-1]
		n := min(len(rest), transfer.ChunkBytes-len(*last))
		*last, rest = append(*last, rest[:n]...), rest[n:]
	}
	return len(p), nil
}
