// SPDX-License-Identifier: Apache-2.0

// Package interop judges histories in which clients in another language and the Go client are members of the same
// groups.
package interop

import (
	"context"
	"fmt"
	"os/exec"
	"testing"
	"time"

	"evensong/client"
	"evensong/daemon"
	"evensong/internal/proto/evs"
	"evensong/internal/sim/check"
)

// Run makes members of both kinds act at random in common groups, at three daemons and, in a run of all, at one. One of
// the three leaves the cluster during the test. Their records must keep every rule for sessions.
//
// Program returns a command for one member, with these arguments: ADDRESS NAME SEED ROUNDS. It prints one JSON object a
// line: each request before it makes it, and each event. After its rounds it prints "ready". On "end N" it sends a
// goodbye to room, and it prints "complete" when it has received N goodbyes. It ends with its standard input.
func Run(t *testing.T, all bool, program func(args ...string) *exec.Cmd) {
	for _, n := range []int{3, 1} {
		if n == 1 && !all {
			break
		}
		t.Run(fmt.Sprintf("%d daemons", n), func(t *testing.T) {
			ds, addrs := Cluster(t, n)
			h := &history{start: time.Now()}
			const rounds = 80
			var members []*member
			var number uint64
			add := func(i int) {
				proc := evs.ProcID{Name: ds[i].Name(), Inc: evs.Incarnation(i + 1)}
				members = append(members, otherMember(t, h, program, addrs[i], proc, number+1, fmt.Sprintf("other%d", number), rounds),
					goMember(t, h, addrs[i], proc, number+2, fmt.Sprintf("go%d", number), rounds))
				number += 2
			}
			stay := min(n, 2)
			for i := range stay {
				add(i)
			}
			add(0)
			if n > 1 {
				leave(t, h, ds[n-1], addrs[n-1], evs.ProcID{Name: ds[n-1].Name(), Inc: 99})
			}
			for _, m := range members {
				select {
				case <-m.ready:
				case <-time.After(30 * time.Second):
					t.Fatal(m.name, " is not ready")
				}
			}
			// A goodbye reaches all present members of room. These are all members, because joins are ordered and come
			// first.
			for _, m := range members {
				if err := m.end(len(members)); err != nil {
					t.Error(m.name, ": ", err)
				}
			}
			for _, m := range members {
				select {
				case <-m.complete:
				case <-time.After(30 * time.Second):
					t.Fatal(m.name, " has not seen all goodbyes")
				}
			}
			h.mu.Lock()
			records := h.records
			h.records = nil // what follows is the end of the test
			h.mu.Unlock()
			for _, m := range members {
				if err := m.stop(); err != nil {
					t.Error(m.name, ": ", err)
				}
			}
			rep := check.Check(&check.History{Records: records, Quiescent: true, MaxPrivateName: 31, MaxGroupName: 31})
			for _, v := range rep.Violations {
				t.Errorf("%v\n%v", v, v.Window)
			}
			for _, rule := range []string{"GRP-1", "GRP-2", "GRP-4", "GRP-6", "GRP-8", "GRP-9"} {
				if r := rep.Rule(rule); r.Verdict != check.OK {
					t.Errorf("%s is %v in %d records", rule, r.Verdict, len(records))
				}
			}
			network := false
			for i := range records {
				network = network || records[i].View != nil && records[i].View.Cause == evs.CausedByNetwork
			}
			if n > 1 && !network {
				t.Error("no network view, though a daemon left that had a member")
			}
		})
	}
}

// leave makes a session join room at a daemon, and the daemon leave the cluster: a network view for all others.
func leave(t *testing.T, h *history, d *daemon.Daemon, addr string, proc evs.ProcID) {
	t.Helper()
	conn, err := client.Dial(t.Context(), addr, client.WithName("short"))
	if err != nil {
		t.Fatal(err)
	}
	who := evs.SessionID{Daemon: proc, Number: 1 << 32, Name: conn.PrivateGroup()}
	h.add(who, evs.Trace{Kind: evs.TraceConnect, Asked: "short"})
	h.add(who, evs.Trace{Kind: evs.TraceJoin, Group: "room"})
	if err := conn.Join(t.Context(), "room"); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for {
		ev, err := conn.Next(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if _, ok := ev.(*client.View); ok {
			h.add(who, Received(ev))
			break
		}
	}
	// The session stops reading. Its later events are missing in the history, so the history ends its daemon here, too.
	h.add(who, evs.Trace{Kind: evs.TraceDisconnect, Reason: "its daemon leaves"})
	if err := d.Close(); err != nil {
		t.Error(err)
	}
	conn.Abort()
}
