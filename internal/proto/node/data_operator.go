// SPDX-License-Identifier: Apache-2.0

package node

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/evs"
)

// HandleDataNotice reports whether the daemon has given up updates, and no operator has acknowledged that.
func (m *Machine) HandleDataNotice(now time.Duration, open bool, fx *Effects) {
	m.begin()
	m.replica.HandleNotice(open, &m.rfx)
	m.finish(now, fx)
}

// DataRules returns the version of the rules that the data follows; zero: there is no data.
func (m *Machine) DataRules() uint64 { return m.data.progress.Rules }

// UpgradeData proposes that the data follows the newest rules. Daemons of older releases cannot apply it afterwards.
// So all voters must be connected, and all members must know these rules.
func (m *Machine) UpgradeData(now time.Duration, fx *Effects) error {
	if s := m.DataStatus(); !s.Commits {
		return errors.New("updates are waiting: " + s.Text)
	}
	why := m.whyNoUpgrade()
	if why != "" {
		return errors.New(why)
	}
	if m.DataRules() < data.Rules {
		m.Update(now, data.AppendRules(nil, data.Rules), fx)
	}
	return nil
}

// whyNoUpgrade says why the data cannot follow the newest rules, and what to do; empty: it can. Updates must commit.
func (m *Machine) whyNoUpgrade() string {
	if !m.conf.Features.Has(evs.FeatureDataChecks) {
		var older []string
		for _, p := range m.conf.Members {
			if !m.order.Membership().FeaturesOf(p).Has(evs.FeatureDataChecks) {
				older = append(older, p.Name)
			}
		}
		return fmt.Sprintf("a connected daemon runs an older release; upgrade %s first", strings.Join(older, ", "))
	}
	absent := m.replica.Absent()
	if len(absent) > 0 {
		return fmt.Sprintf("start %s first: an absent voter may run an older release", strings.Join(absent, ", "))
	}
	return ""
}

// needsUpgrade reports whether the data should get the newest rules for an update. Without them it refuses the update.
func (m *Machine) needsUpgrade(update []byte) bool {
	rules := max(m.DataRules(), 1)
	return rules < data.Rules && data.NeedsRules(update) > rules && m.whyNoUpgrade() == ""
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
	return m.operate(now, func() error {
		return m.replica.Recover(from, m.wallClock(now), &m.rfx)
	}, fx)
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
