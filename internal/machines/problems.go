// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"evensong/client"
	"evensong/internal/shared/inproc"
	"evensong/internal/shared/statecodec"
)

// A space logs the problems of its state machines. An embedded daemon also shows them in its status, metrics and probe.
// A stopped copy remains a problem until the program opens the state machine again, deletes it, or closes the space.

type problemKind = inproc.ProblemKind

const (
	problemStopped  = inproc.ProblemStopped
	problemSnapshot = inproc.ProblemSnapshot
	problemCapacity = inproc.ProblemCapacity
	problemSharing  = inproc.ProblemSharing

	problemWaiting    = inproc.ProblemWaiting
	problemDiverged   = inproc.ProblemDiverged
	problemRedundancy = inproc.ProblemRedundancy
)

// problemLines says how each kind of problem is logged.
var problemLines = map[problemKind]struct {
	level      slog.Level
	message    string
	eachReason bool // another reason gets another line. Reasons with sizes change too often for that
}{
	problemStopped:  {slog.LevelError, "the copy of a state machine has stopped", true},
	problemSnapshot: {slog.LevelError, "the snapshots of a state machine fail", false},
	problemCapacity: {slog.LevelWarn, "a state machine is running out of capacity", false},
	problemSharing:  {slog.LevelWarn, "the snapshots of a state machine cannot record a part of its state", true},

	problemWaiting:    {slog.LevelWarn, "the store of a state machine is not ready", true},
	problemDiverged:   {slog.LevelError, "the stores of a state machine have different results", true},
	problemRedundancy: {slog.LevelWarn, "a state machine has too few stores", true},
}

// maxReason bounds the characters of an error in a daemon's status. The log has the whole error.
const maxReason = 1000

// report records a problem of a running copy, and logs it unless it is known. A nil error clears the problem. The
// caller must not hold the lock of the space.
func (f *logCopy) report(kind problemKind, err error) {
	s := f.space
	s.mu.Lock()
	isNew := f.why() == nil && f.record(kind, err)
	s.mu.Unlock()
	if isNew {
		s.logProblem(f.name, kind, err)
	}
}

// record is recordProblem for this copy, which clears only the kinds that it has reported.
func (f *logCopy) record(kind problemKind, err error) (isNew bool) {
	isOwn := err != nil || f.reported[kind]
	f.reported[kind] = err != nil
	return isOwn && f.space.recordProblem(f.name, kind, err)
}

// Stop implements Contents. It records the reason under the lock of the space, so that the record cannot come after the
// next OpenMachine has cleared it.
func (f *logCopy) Stop(why error) {
	f.space.mu.Lock()
	defer f.space.mu.Unlock()
	f.stopLocked(why)
}

func (f *logCopy) stopLocked(why error) {
	if f.why() != nil {
		return
	}
	s := f.space
	delete(s.copies, f.key)
	for kind := range f.reported {
		if kind != problemStopped {
			f.record(kind, nil)
		}
	}
	if isFault(why) && s.recordProblem(f.name, problemStopped, why) {
		s.work.Go(func() { s.logProblem(f.name, problemStopped, why) })
	}
	f.queue.stop(why)
}

// isFault reports whether the reason for the end of a copy is a problem. An intended end is not, and neither is an
// OpenMachine that the daemons did not serve.
func isFault(why error) bool {
	if matchesAny(why, client.ErrClosed, errDeleted, errRestored, errImporting, errOutdated, errOvertaken, errRestoring) {
		return false
	}
	isAbandoned := matchesAny(why, context.Canceled, context.DeadlineExceeded)
	return errors.Is(why, ErrStopped) || (!isUnserved(why) && !isAbandoned)
}

// isUnserved reports whether the daemons cannot serve a request at present.
func isUnserved(why error) bool { return isOutage(why) || matchesAny(why, ErrFull, client.ErrAuth) }

func matchesAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

// ReportStop is report for a state machine that has no copy.
func (s *Space) ReportStop(machine string, err error) {
	s.mu.Lock()
	isNew := s.recordProblem(machine, problemStopped, err)
	s.mu.Unlock()
	if isNew {
		s.logProblem(machine, problemStopped, err)
	}
}

// recordProblem sets or clears a problem, and reports whether to log it. The caller holds the lock.
func (s *Space) recordProblem(machine string, kind problemKind, err error) (isNew bool) {
	if s.closedBy != nil {
		return false
	}
	p := inproc.Problem{Space: s.config.Name, Machine: machine, Kind: kind}
	if err == nil {
		s.config.Problems.Resolve(p)
		return false
	}
	line := problemLines[kind]
	text := fmt.Sprintf("%s (%q in space %q): %.*s", line.message, machine, s.config.Name, maxReason, err.Error())
	previous := s.config.Problems.Set(p, s, text)
	return previous == "" || (line.eachReason && previous != text)
}

// warn logs an event that is no lasting problem, unless the reason is nil.
func (f *logCopy) warn(message string, reason error) {
	if reason != nil {
		f.space.logLine(slog.LevelWarn, message, f.name, reason)
	}
}

// warnOnce is warn for a fact about the program's types. A space logs it once, however often it opens the machine.
func (f *logCopy) warnOnce(message string, reason error) {
	if _, isKnown := f.space.warned.LoadOrStore([2]string{f.name, reason.Error()}, true); !isKnown {
		f.warn(message, reason)
	}
}

func (s *Space) logProblem(machine string, kind problemKind, err error) {
	s.logLine(problemLines[kind].level, problemLines[kind].message, machine, err)
}

func (s *Space) logLine(level slog.Level, message, machine string, err error) {
	attrs := []slog.Attr{slog.String("space", s.config.Name), slog.String("machine", machine), slog.Any("reason", err)}
	stack := panicStack(err)
	if stack != "" {
		attrs = append(attrs, slog.String("stack", stack))
	}
	s.config.Logger().LogAttrs(context.Background(), level, message, attrs...)
}

// panicStack returns the stack of the panic that caused an error. It is empty for other errors.
func panicStack(err error) string {
	p, ok := errors.AsType[*statecodec.PanicError](err)
	if !ok {
		return ""
	}
	return p.Stack
}
