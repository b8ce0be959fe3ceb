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
func (rn *runner) run(ctx context.Context) error {
	err := rn.attach(ctx)
	if err == nil {
		err = sessionError(rn.conn.Join(ctx, rn.group))
	}
	refusal, ok := errors.AsType[*client.Error](err)
	if ok && refusal.Reason == "membership" {
		err = nil // the program has joined already
	}
	var task *transfer.Task
	var result transfer.Result
	for err == nil {
		task, err = rn.next(ctx, result)
		if err == nil {
			result, err = rn.perform(task)
		}
	}
	if errors.Is(err, errStopped) {
		return nil
	}
	return &client.Error{Op: op("replicate", rn.group), Err: err}
}

// next gives the machine the result of the last task, and waits for the next one.
func (rn *runner) next(ctx context.Context, result transfer.Result) (task *transfer.Task, err error) {
	for {
		err = rn.checkEnd(ctx)
		rn.mu.Lock()
		now := rn.now()
		if rn.machine.Running() != 0 {
			rn.machine.HandleDone(now, result, &rn.fx)
		}
		if err == nil {
			task = rn.machine.NextTask(now)
		}
		rn.idle = task == nil
		rn.unlock()
		if task != nil || err != nil {
			return task, err
		}
		select {
		case <-rn.hasTasks:
		case <-rn.conn.ctx.Done():
		case <-ctx.Done():
		}
	}
}

// checkEnd returns an error if Run must end at once. After a lost session, the program still applies the updates that
// have arrived, because no other member may have them.
func (rn *runner) checkEnd(ctx context.Context) error {
	if ctx.Err() != nil || rn.conn.ctx.Err() == nil {
		return ctx.Err()
	}
	_, _, err := rn.conn.in.Poll()
	if errors.Is(err, client.ErrClosed) {
		return errStopped
	}
	rn.end(err)
	return nil
}

// perform calls the program. An error ends Run.
func (rn *runner) perform(t *transfer.Task) (result transfer.Result, err error) {
	switch t.Action {
	case transfer.Apply:
		m := t.Ref.(*Message)
		if t.Shared {
			m = new(*m)
			m.Groups, m.Data = slices.Clone(m.Groups), slices.Clone(m.Data)
		}
		rn.Apply(m)
	case transfer.ApplyView:
		rn.ApplyView(slices.Clone(t.Ref.([]string)))
	case transfer.Deliver:
		rn.deliver(t.Ref.(Event))
	case transfer.Summarize:
		result.Summary = slices.Clone(rn.Summary())
		if len(result.Summary) > transfer.MaxSummaryBytes {
			err = fmt.Errorf("summary too long (%d > %d bytes)", len(result.Summary), transfer.MaxSummaryBytes)
		}
	case transfer.Choose:
		result.Choice = rn.choose(t.Candidates)
	case transfer.Obsolete:
		rn.Obsolete(outCandidate(t.Candidates[0]))
	case transfer.Save:
		result.Chunks, result.Err = rn.save()
	case transfer.Replace:
		rn.beforeReplace(outCandidate(t.Candidates[0]), t.Loss)
	case transfer.Load:
		err = rn.Load(new(net.Buffers(t.Chunks))) // the reader releases each chunk that it has read
		clear(t.Chunks)
		if err != nil {
			err = fmt.Errorf("load state: %w", err)
		}
	case transfer.Ready:
		if rn.Ready != nil {
			rn.Ready()
		}
	case transfer.Warn:
		rn.warn(t.Err)
	case transfer.Fail:
		err = t.Err
	default:
		panic(fmt.Sprint("vsync: unhandled task ", t.Action))
	}
	return result, err
}

func (rn *runner) deliver(ev Event) {
	if rn.Event != nil {
		rn.Event(ev)
		return
	}
	switch ev.(type) {
	case *Stuck, *Rejected:
		rn.warn(errors.New(ev.String()))
	}
}

// save survives a panic. All holders run the same Save, so one join would otherwise end them all in turn.
func (rn *runner) save() (chunks [][]byte, err error) {
	defer func() {
		p := recover()
		switch {
		case p != nil:
			err = fmt.Errorf("panic: %v", p)
			rn.warn(fmt.Errorf("save state: %w\n%s", err, debug.Stack()))
		case err != nil:
			rn.warn(fmt.Errorf("save state: %w", err))
		}
	}()
	var w chunkWriter
	err = rn.Save(&w)
	return w.chunks, err
}

func (rn *runner) beforeReplace(winner Candidate, loss transfer.Loss) {
	log := rn.logger().With("winner", winner.Members, "winner_applied", winner.Applied)
	if loss.Updates > 0 || loss.Inexact {
		log.Warn("vsync replica replaces its state, and discards the updates that the winner lacks",
			"discarded", loss.Updates, "exact", !loss.Inexact)
	} else {
		log.Info("vsync replica replaces its state by one that has all its updates")
	}
	if rn.BeforeReplace != nil {
		rn.BeforeReplace(winner)
	}
}

func (rn *runner) logger() *slog.Logger {
	return cmp.Or(rn.Logger, slog.Default()).With("group", rn.group, "session", rn.conn.PrivateGroup())
}

func (rn *runner) choose(all []transfer.Candidate) int {
	candidates := make([]Candidate, len(all))
	for i, c := range all {
		candidates[i] = outCandidate(c)
	}
	index := rn.Choose(candidates)
	if index >= 0 && index < len(all) {
		for i, c := range all { // the program may have sorted the candidates
			if slices.Contains(candidates[index].Members, c.Members[0]) {
				return i
			}
		}
	}
	rn.warn(fmt.Errorf("result %d of Choose is none of the %d candidates; using the default", index, len(all)))
	return 0
}

func outCandidate(c transfer.Candidate) Candidate {
	return Candidate{
		Members: slices.Clone(c.Members), Applied: c.Applied, Summary: slices.Clone(c.Summary),
		Origin: c.Origin, Age: c.Age, SinceSplit: c.SinceSplit, Primary: c.Primary, Initial: c.Initial,
	}
}

func (rn *runner) warn(err error) {
	if rn.Warn == nil {
		rn.logger().Warn("vsync replica has a problem", "reason", err)
		return
	}
	rn.Warn(&client.Error{Op: op("replicate", rn.group), Err: err})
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
