// SPDX-License-Identifier: Apache-2.0

package lock

import (
	"context"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"
)

const (
	// signalQueue is how many signals can wait in a channel. Package signal drops further ones.
	signalQueue = 64
	// witnessTime is how long a relayed signal waits for the holder's own copy.
	witnessTime = 100 * time.Millisecond
	// relayTime is how long the holder's own signal waits for the relayed copy.
	relayTime = time.Second
	// shutdownFactor times the kill time is how long a command may need to obey SIGTERM: 90 s, as under systemd.
	shutdownFactor = 18
)

// A groupSignal was sent to the whole process group, as by Ctrl-C. The processes in that group need no second copy.
type groupSignal syscall.Signal

func (s groupSignal) Signal()        {}
func (s groupSignal) String() string { return syscall.Signal(s).String() }

// number returns the number of a signal, and whether it was sent to the process group.
func number(sig os.Signal) (n syscall.Signal, toGroup bool) {
	g, toGroup := sig.(groupSignal)
	if toGroup {
		return syscall.Signal(g), true
	}
	return sig.(syscall.Signal), false
}

// asksToEnd reports whether a signal can only mean that a program shall end.
func asksToEnd(sig os.Signal) bool { return sig == syscall.SIGINT || sig == syscall.SIGTERM }

// mayEnd also includes the signals that end some programs, while others reload their settings or print their state.
func mayEnd(sig os.Signal) bool {
	return asksToEnd(sig) || sig == syscall.SIGHUP || sig == syscall.SIGQUIT
}

// spreads reports whether a signal also goes to the processes that the command has started.
func spreads(sig os.Signal) bool { return asksToEnd(sig) || sig == syscall.SIGHUP }

// A grace is the time in which a command that ends has probably obeyed a signal. It expires, because a shell works on
// after Ctrl-C.
type grace struct{ until time.Time }

// extend notes a signal that may end the command.
func (g *grace) extend(sig syscall.Signal, killTime time.Duration) {
	if sig == syscall.SIGTERM {
		killTime *= shutdownFactor
	}
	until := time.Now().Add(killTime)
	if until.After(g.until) {
		g.until = until
	}
}

func (g *grace) lasts() bool { return time.Now().Before(g.until) }

// catch catches the signals that a job forwards. Ignored signals stay ignored, so that the command inherits that.
func catch() chan os.Signal {
	c := make(chan os.Signal, signalQueue)
	signal.Notify(c, slices.DeleteFunc(forwarded(), signal.Ignored)...)
	return c
}

// Signals returns the signals for [Job.Signals], until ctx ends.
func Signals(ctx context.Context) <-chan os.Signal {
	own := catch()
	context.AfterFunc(ctx, func() { signal.Stop(own) })
	relayed := relayedSignals()
	if relayed == nil {
		return own
	}
	out := make(chan os.Signal, signalQueue)
	go witness(ctx, own, relayed, out)
	return out
}

// witness tells signals to the process group from signals to one process, because Go does not report the sender. A
// signal to the group reaches the holder twice: as its own, and relayed by the stand-in.
//
// Each own signal goes out at once as a [groupSignal]. A signal whose second copy does not come goes out as it is.
func witness(ctx context.Context, own, relayed <-chan os.Signal, out chan<- os.Signal) {
	type single struct {
		sig os.Signal
		own bool
		due time.Time
	}
	var singles []single // the earliest first
	pair := func(s single) {
		i := slices.IndexFunc(singles, func(other single) bool { return other.sig == s.sig && other.own != s.own })
		if i >= 0 {
			singles = slices.Delete(singles, i, i+1)
			return
		}
		singles = append(singles, s)
		slices.SortStableFunc(singles, func(a, b single) int { return a.due.Compare(b.due) })
	}
	for {
		var due <-chan time.Time
		if len(singles) > 0 {
			due = time.After(time.Until(singles[0].due))
		}
		var next os.Signal
		select {
		case sig := <-own:
			pair(single{sig, true, time.Now().Add(relayTime)})
			next = groupSignal(sig.(syscall.Signal))
		case sig := <-relayed:
			pair(single{sig, false, time.Now().Add(witnessTime)})
			continue
		case <-due:
			next, singles = singles[0].sig, singles[1:]
		case <-ctx.Done():
			return
		}
		select {
		case out <- next:
		case <-ctx.Done():
		}
	}
}
