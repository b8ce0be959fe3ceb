// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"slices"
	"time"

	"evensong/internal/proto/disklog"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/node"
	"evensong/internal/server/config"
	"evensong/internal/shared/inproc"
	"evensong/internal/shared/jitter"
)

// VoterNames returns the long names of the voters, once the daemons have agreed on them.
func (c *Control) VoterNames(ctx context.Context) (names []string, err error) {
	inproc.ListsVoters(ctx)
	var logs []*disklog.Entries
	for isKnown := false; !isKnown; {
		err = c.host.Read(ctx, func(m *node.Machine, _ time.Duration) {
			isKnown = m.DataStatus().Commits && m.Replica().Agreed()
			names, logs = nil, m.DataUsage().Disks.Logs
			for _, v := range m.Replica().VoterStates() {
				names = append(names, v.Name)
			}
		})
		if err == nil && !isKnown && !jitter.Sleep(ctx, 10*agreePause) {
			err = ctx.Err()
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

// memberFor returns the member that has the name of a daemon, or else that short name.
func memberFor(members []string, short string) string {
	i := slices.IndexFunc(members, func(name string) bool { return config.ShortName(name) == short })
	if i < 0 {
		return short
	}
	return members[i]
}

// Identity returns the values for the entries of the embedding program's stores. They are zero if ctx or the daemon
// has ended.
func (c *Control) Identity(ctx context.Context) (name string, run uint32) {
	var me evs.ProcID
	if c.host.Read(ctx, func(m *node.Machine, now time.Duration) { me = m.Status(now).Me }) != nil {
		return "", 0
	}
	return me.Name, uint32(me.Inc)
}

// clusterOf returns the voters and the stores. It must be called in the loop, and all goroutines may read its result.
func clusterOf(m *node.Machine) *disklog.Cluster {
	disks := m.DataUsage().Disks
	cluster := &disklog.Cluster{Logs: disks.Logs, Epoch: disks.Epoch, Runs: map[string]uint32{}, Short: config.ShortName}
	cluster.IsLoading = m.IsLoadingData()
	for _, v := range m.DataVoters() {
		cluster.Voters = append(cluster.Voters, disklog.Voter{Name: v.Name, HasLog: v.Complete, IsVacant: v.Vacant})
	}
	if conf := m.Configuration(); conf != nil {
		for _, p := range conf.Members {
			cluster.Runs[p.Name] = uint32(p.Inc)
		}
	}
	return cluster
}

// describeStandings adds the stores to the state of the voters.
func describeStandings(st *state) {
	for i, s := range st.cluster.Standings() {
		v := &st.data.Voters[i]
		if v.Complete {
			v.Complete, v.Store = s.Lacking == "", s.Lacking
		}
		if st.data.Commits {
			v.MayStop, v.MustStay = s.MustStay == "", s.MustStay
		}
	}
}
