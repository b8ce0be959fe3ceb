// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"errors"
	"slices"
	"time"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/disklog"
	"evensong/internal/proto/node"
	"evensong/internal/proto/update"
	"evensong/internal/server/config"
)

// listTime is how long programs whose members follow the voters need to take a name out of their rosters.
const listTime = 2500 * time.Millisecond

// VoterNames returns the long names of the voters, once the daemons have agreed on them.
func (c *Control) VoterNames(ctx context.Context) (names []string, err error) {
	var logs []*disklog.Entries
	for isKnown := false; !isKnown; {
		err = c.host.Read(ctx, func(m *node.Machine, _ time.Duration) {
			isKnown = m.DataStatus().Commits && m.Replica().Agreed()
			names, logs = nil, m.DataUsage().Disks.Logs
			for _, v := range m.Replica().VoterStates() {
				names = append(names, v.Name)
			}
		})
		if err == nil && !isKnown {
			err = pause(ctx, 10*agreePause)
		}
		if err != nil {
			return nil, err
		}
	}
	for i, short := range names {
		names[i] = c.LongName(short)
		for j := 0; j < len(logs) && names[i] == short; j++ { // an absent daemon has not told its long name
			names[i] = memberFor(logs[j].Log(0).Roster.Names, short)
		}
	}
	return names, nil
}

func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err()
}

// memberFor returns the member that has the name of a daemon, or else that short name.
func memberFor(members []string, short string) string {
	i := slices.IndexFunc(members, func(name string) bool { return config.ShortName(name) == short })
	if i < 0 {
		return short
	}
	return members[i]
}

// leaveRosters takes a removed voter out of the rosters of the disk machines, if its store is down. It waits for the
// lease of a store that has just died, and for the programs that follow the voters, because an operator may stop that
// member next. The error names a machine that has failed.
func (c *Control) leaveRosters(ctx context.Context, short string) error {
	for began := time.Now(); ; {
		patience := listTime
		var st state
		err := c.host.Read(ctx, func(m *node.Machine, _ time.Duration) {
			st.disks = m.DataUsage().Disks
			if _, isConnected := m.Member(short); !isConnected {
				patience = max(patience, time.Duration(c.host.DataState(m).Lease)+time.Second/2)
			}
		})
		if err != nil {
			return err
		}
		isRunning := false
		for _, e := range st.disks.Logs {
			failure := c.leaveRoster(ctx, e, e.Log(st.disks.Epoch), short)
			if _, ok := errors.AsType[disklog.Pending](failure); ok {
				isRunning = true
			} else if failure != nil {
				err = advice.Errorf("the roster of the disk machine %q in space %q may still have it: %w; use %s",
					e.Name, e.Space, failure, advice.RemoveStore)
			}
		}
		isOver := (err == nil && !isRunning) || time.Since(began) >= patience
		if isOver || pause(ctx, 10*agreePause) != nil {
			return err
		}
	}
}

// leaveRoster makes one attempt for one disk machine.
func (c *Control) leaveRoster(ctx context.Context, e *disklog.Entries, l *disklog.Log, short string) error {
	members := l.Members()
	name := memberFor(members, short)
	if !l.HasRoster || !slices.Contains(members, name) {
		return nil
	}
	t, err := l.Remove(e.Name, name)
	if err != nil {
		return err
	}
	r := datajson.Request{Do: datajson.DoTransact, Space: e.Space}
	for _, k := range t.Checks {
		r.If = append(r.If, datajson.Condition{Map: k.Object, Key: k.Key, Version: &k.Version, Machine: true})
	}
	for _, w := range t.Writes {
		step := datajson.Step{Do: datajson.DoPut, Map: w.Object, Key: w.Key, Bytes: w.Value, Machine: true}
		if w.Do == update.WriteDelete {
			step.Do = datajson.DoDelete
		}
		r.Then = append(r.Then, step)
	}
	a, err := c.Data(ctx, r)
	if err == nil && a.Outcome != datajson.Done {
		return errors.New(a.Text)
	}
	return err
}
