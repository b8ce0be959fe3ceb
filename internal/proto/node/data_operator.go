// SPDX-License-Identifier: Apache-2.0

package node

import (
	"errors"
	"slices"
	"strings"
	"time"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
)

// HandleDataNotice reports whether the daemon has given up updates, and no operator has acknowledged that.
func (m *Machine) HandleDataNotice(now time.Duration, open bool, fx *Effects) {
	m.begin()
	m.replica.HandleNotice(open, &m.rfx)
	m.finish(now, fx)
}

// DataRules returns the version of the rules that the data follows; zero: there is no data.
func (m *Machine) DataRules() uint64 { return m.data.progress.Rules }

// KnownRules returns the newest rules that all connected daemons know; zero: the daemon is in no configuration yet.
func (m *Machine) KnownRules() uint64 {
	conf := m.Configuration()
	if conf == nil {
		return 0
	}
	return replica.RulesOf(conf.Features)
}

// UpgradeData proposes that the data follows the newest rules that all members know, and returns their version. Daemons
// of older releases cannot apply the data afterwards, so all voters must be connected.
func (m *Machine) UpgradeData(now time.Duration, fx *Effects) (rules uint64, err error) {
	why := m.WhyWaiting()
	if !why.IsZero() {
		return 0, advice.Errorf("updates are waiting: %s", why)
	}
	next := min(max(m.DataRules(), 1)+1, data.Rules)
	rules = max(m.KnownRules(), next)
	why = m.whyNoUpgrade(rules)
	if !why.IsZero() {
		return 0, advice.Errorf("%s", why)
	}
	if m.DataRules() < rules {
		m.Update(now, update.AppendRules(nil, rules), fx)
	}
	return rules, nil
}

// whyNoUpgrade says why the data cannot follow these rules, and what to do; empty: it can. Updates must commit.
func (m *Machine) whyNoUpgrade(rules uint64) advice.Text {
	if m.KnownRules() < rules {
		var older []string
		for _, p := range m.conf.Members {
			if replica.RulesOf(m.order.Membership().FeaturesOf(p)) < rules {
				older = append(older, p.Name)
			}
		}
		return advice.Textf("a connected daemon runs an older release; upgrade %s first", strings.Join(older, ", "))
	}
	absent := m.replica.Absent()
	for _, name := range absent {
		if slices.Contains(m.reach.Running, name) {
			return advice.Textf("voter %s is not connected, and may run an older release; %s",
				name, advice.CheckNetwork)
		}
	}
	if len(absent) > 0 {
		return advice.Textf("start %s first: an absent voter may run an older release", strings.Join(absent, ", "))
	}
	return advice.Text{}
}

// automaticRules are the rules that older data gets before a write that needs them. Later rules need an operator.
const automaticRules = 2

// needsUpgrade reports whether the data should get automaticRules for an update. Without them it refuses the update.
func (m *Machine) needsUpgrade(encoded []byte) bool {
	if m.DataRules() >= automaticRules {
		return false
	}
	return update.NeedsRules(encoded) == automaticRules && m.whyNoUpgrade(automaticRules).IsZero()
}

// AddVoter and RemoveVoter propose another list of voters for the replicated data.
func (m *Machine) AddVoter(now time.Duration, name string, fx *Effects) error {
	return m.operate(now, func() error { return m.replica.AddVoter(name, &m.rfx) }, fx)
}

func (m *Machine) RemoveVoter(now time.Duration, name string, fx *Effects) error {
	return m.operate(now, func() error { return m.replica.RemoveVoter(name, &m.rfx) }, fx)
}

// RecoverData lets new data begin with the copy of a daemon, or without updates if from is empty.
func (m *Machine) RecoverData(now time.Duration, from string, fx *Effects) error {
	return m.beginData(now, func() error { return m.replica.Recover(from, m.wallClock(now), &m.rfx) }, fx)
}

// beginData runs a bootstrap or a recovery. It checks the wall clock first, because the new epoch derives from it.
func (m *Machine) beginData(now time.Duration, do func() error, fx *Effects) error {
	if m.wallClock(now) > data.MaxLift {
		return errors.New("the clock of this daemon is after the year 2254, and revisions follow it; set the clock")
	}
	return m.operate(now, do, fx)
}

func (m *Machine) operate(now time.Duration, do func() error, fx *Effects) error {
	if m.data.fault == dataserver.FaultMemory {
		return errors.New(m.faultText())
	}
	m.begin()
	err := do()
	m.sendReplica()
	m.finish(now, fx)
	return err
}

// ErrSilentPeers is the error of Bootstrap while a configured peer is not connected.
var ErrSilentPeers = errors.New("a peer that is not connected may have the cluster's data")

// Bootstrap proposes to create the first data, with this daemon as its only voter. Without force, all configured peers
// must be connected.
func (m *Machine) Bootstrap(now time.Duration, force bool, fx *Effects) error {
	return m.beginData(now, func() error {
		err := m.replica.CheckBootstrap()
		if err != nil {
			return err
		}
		if !force && len(m.SilentPeers()) > 0 {
			return ErrSilentPeers
		}
		return m.replica.Bootstrap(m.wallClock(now), &m.rfx)
	}, fx)
}
