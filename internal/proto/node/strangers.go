// SPDX-License-Identifier: Apache-2.0

package node

import (
	"slices"
	"time"

	"evensong/internal/proto/admit"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
)

// dataIdentity has the family and the voters that tellData last passed to the membership.
type dataIdentity struct {
	family             update.Epoch
	voters             []replica.Voter
	isSettled, commits bool
}

// configuredVoters returns the first voters, and then the other listed ones.
func (c *Config) configuredVoters() []string {
	isFirst := func(name string) bool { return slices.Contains(c.DataVoters, name) }
	return slices.Concat(c.DataVoters, slices.DeleteFunc(slices.Clone(c.ListedVoters), isFirst))
}

// tellData tells the membership which data this daemon has, so that daemons of other clusters stay apart.
func (m *Machine) tellData(now time.Duration) {
	family, voters := m.replica.Family(), m.replica.VoterList().Voters
	told, commits := &m.toldData, m.replica.State() == replica.StateStarted
	isSettled := (family == told.family && told.isSettled) || m.replica.IsSettled()
	isSame := slices.Equal(voters, told.voters) && isSettled == told.isSettled && commits == told.commits
	if family == told.family && (family == 0 || isSame) {
		return
	}
	*told = dataIdentity{family, slices.Clone(voters), isSettled, commits}
	m.order.Gate().SetData(now, admit.Data{
		Family: uint64(family), IsRecovered: family.IsRecovered(), IsSettled: isSettled, Commits: commits,
		Voters: m.replica.VoterList().Names(), Past: m.replica.LoggedVoters(),
	})
}

// Unlisted returns the daemons that this one refuses, because it has no key and no member lists them.
func (m *Machine) Unlisted(now time.Duration) []admit.Stranger {
	return m.order.Membership().Unlisted(now)
}

// storeKnownVoters asks the owner to store the voters that the membership remembers, if they have changed.
func (m *Machine) storeKnownVoters(fx *Effects) {
	if known := m.order.Gate().TakeKnownVoters(); known != nil && m.cfg.Stable {
		fx.KnownVoters = known
	}
}
