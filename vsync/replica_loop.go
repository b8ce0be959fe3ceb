// SPDX-License-Identifier: Apache-2.0

package vsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"runtime/debug"
	"slices"

	"evensong/client"
	"evensong/internal/proto/transfer"
)

// run joins the group, and performs the machine's tasks until one of them fails.
func (l *runner) run(ctx context.Context) error {
	err := l.attach(ctx)
	if err == nil {
		err = sessionError(l.conn.Join(ctx, l.group))
	}
	refusal, ok := errors.AsType[*client.Error](err)
	if ok && refusal.Reason == "membership" {
		err = nil // the program has joined already
	}
	var task transfer.Task
	var result transfer.Result
	for err == nil {
		task, err = l.next(ctx, result)
		if err == nil {
			result, err = l.perform(&task)
		}
	}
	if errors.Is(err, errStopped) {
		return nil
	}
	return &client.Error{Op: op("replicate", l.group), Err: err}
}

// next gives the machine the result of the last task, and waits for the next one.
func (l *runner) next(ctx context.Context, result transfer.Result) (task transfer.Task, err error) {
	for ok := false; ; {
		err = l.checkEnd(ctx)
		l.mu.Lock()
		now := l.conn.now()
		if l.machine.Running() != 0 {
			l.machine.HandleDone(now, result, &l.fx)
		}
		if err == nil {
			task, ok = l.machine.NextTask(now)
		}
		l.idle = !ok
		l.unlock()
		if ok || err != nil {
			return task, err
		}
		select {
		case <-l.hasTasks:
		case <-l.conn.ctx.Done():
		case <-ctx.Done():
		}
	}
}

// checkEnd returns an error if Run must end at once. After a lost session, the program still applies the updates that
// have arrived, because no other member may have them.
func (l *runner) checkEnd(ctx context.Context) error {
	if ctx.Err() != nil || l.conn.ctx.Err() == nil {
		return ctx.Err()
	}
	_, _, err := l.conn.in.Poll()
	if errors.Is(err, client.ErrClosed) {
		return errStopped
	}
	l.end(err)
	return nil
}

// perform calls the program. An error ends Run.
func (l *runner) perform(t *transfer.Task) (result transfer.Result, err error) {
	switch t.Action {
	case transfer.Apply:
		m := t.Ref.(*Message)
		if t.Shared {
			m = new(*m)
			m.Groups, m.Data = slices.Clone(m.Groups), slices.Clone(m.Data)
		}
		l.Apply(m)
	case transfer.ApplyView:
		l.ApplyView(slices.Clone(t.Ref.([]string)))
	case transfer.Deliver:
		l.deliver(t.Ref.(Event))
	case transfer.Summarize:
		result.Summary = slices.Clone(l.Summary())
		if len(result.Summary) > transfer.MaxSummaryBytes {
			err = fmt.Errorf("summary too long (%d > %d bytes)", len(result.Summary), transfer.MaxSummaryBytes)
		}
	case transfer.Choose:
		result.Choice = l.choose(t.Candidates)
	case transfer.Obsolete:
		l.Obsolete(outCandidate(t.Candidates[0]))
	case transfer.Save:
		result.Chunks, result.Err = l.save()
	case transfer.Replace:
		l.beforeReplace(outCandidate(t.Candidates[0]), t.Conflict)
	case transfer.Load:
		err = l.Load(new(net.Buffers(t.Chunks))) // the reader releases each chunk that it has read
		clear(t.Chunks)
		if err != nil {
			err = fmt.Errorf("load state: %w", err)
		}
	case transfer.Ready:
		if l.Ready != nil {
			l.Ready()
		}
	case transfer.Warn:
		l.warn(t.Err)
	case transfer.Fail:
		err = t.Err
	}
	return result, err
}

func (l *runner) deliver(ev Event) {
	if l.Event != nil {
		l.Event(ev)
		return
	}
	switch ev := ev.(type) {
	case *Stuck, *Rejected:
		l.warn(errors.New(ev.String()))
	case *Message:
		l.warn(fmt.Errorf("message of %s not applied: send it as Agreed or Safe to the whole group, or set Event",
			ev.Sender))
	}
}

// save survives a panic. All holders run the same Save, so one join would otherwise end them all in turn.
func (l *runner) save() (chunks [][]byte, err error) {
	defer func() {
		p := recover()
		switch {
		case p != nil:
			err = fmt.Errorf("panic: %v", p)
			l.warn(fmt.Errorf("save state: %w\n%s", err, debug.Stack()))
		case err != nil:
			l.warn(fmt.Errorf("save state: %w", err))
		}
	}()
	var w chunkWriter
	err = l.Save(&w)
	return w.chunks, err
}

func (l *runner) beforeReplace(winner Candidate, conflict bool) {
	log := l.logger().With("winner", winner.Members, "applied", winner.Applied)
	if conflict {
		log.Warn("vsync replica replaces its state, and discards the updates that the winner lacks")
	} else {
		log.Info("vsync replica replaces its state by one that has all its updates")
	}
	if l.BeforeReplace != nil {
		l.BeforeReplace(winner)
	}
}

func (l *runner) logger() *slog.Logger {
	return cmp.Or(l.Logger, slog.Default()).With("group", l.group, "session", l.conn.PrivateGroup())
}

func (l *runner) choose(all []transfer.Candidate) int {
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
	return Candidate{
		Members: slices.Clone(c.Members), Applied: c.Applied, Summary: slices.Clone(c.Summary),
		Origin: c.Origin, Age: c.Age, SinceSplit: c.SinceSplit, Primary: c.Mark != 0, Initial: c.Initial,
	}
}

func (l *runner) warn(err error) {
	if l.Warn == nil {
		l.logger().Warn("vsync replica has a problem", "reason", err)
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
