// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/data"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
)

// The rules of the data change at one position of the log, where each replica passes the same update. A conversion of
// stored data would happen at another position for each voter, so they would diverge.
//
// A daemon raises data to data.LiveRules by itself. Newer rules wait for UpgradeData, to permit a rollback.

// proposeRaise raises old rules. It runs once in each configuration that commits, when the state has caught up. So a
// raise that the choice of a log has cut is proposed again.
func (m *Machine) proposeRaise(now time.Duration) {
	if data.NeedsRaise(m.DataRules()) {
		m.data.oldRules = m.DataRules()
		m.orderRaise(now, replicaLane)
	}
}

// orderRaise gives the raise to the order. It precedes the later updates of its lane.
func (m *Machine) orderRaise(now time.Duration, lane uint64) {
	m.orderUpdate(lane, update.AppendRules(nil, data.LiveRules))
	m.data.timer.submit(now)
}

// noteRaise logs the end of a raise.
func (m *Machine) noteRaise(fx *Effects) {
	if m.data.oldRules == 0 || data.NeedsRaise(m.DataRules()) {
		return
	}
	fx.Notes = append(fx.Notes, evs.Note{
		Level: evs.Warn, Text: "the replicated data was upgraded to a newer format version, which cannot be undone",
		Attrs: []evs.Attr{{Key: "from", Value: fmt.Sprint(m.data.oldRules)}, {Key: "to", Value: fmt.Sprint(m.DataRules())}},
	})
	m.data.oldRules = 0
}

// DataRules returns the version of the rules that the data follows; zero: there is no data.
func (m *Machine) DataRules() uint64 { return m.data.progress.Rules }

// KnownRules returns the newest rules that all connected daemons know; zero: the daemon is in no configuration yet.
func (m *Machine) KnownRules() uint64 {
	conf := m.Configuration()
	if conf == nil {
		return 0
	}
	return replica.RulesOf(conf.Level)
}

// UpgradeData proposes that the data follows data.Rules. Daemons of the previous release cannot apply rules after
// data.LiveRules, so all voters must be connected for those.
func (m *Machine) UpgradeData(now time.Duration, fx *Effects) error {
	why := m.WhyWaiting()
	if !why.IsZero() {
		return advice.Errorf("updates are waiting: %s", why)
	}
	if max(m.DataRules(), data.LiveRules) >= data.Rules {
		return nil
	}
	why = m.whyNoUpgrade(data.Rules)
	if !why.IsZero() {
		return advice.Errorf("%s", why)
	}
	m.Update(now, update.AppendRules(nil, data.Rules), fx)
	return nil
}

// whyNoUpgrade says why the data cannot follow these rules, and what to do; empty: it can. Updates must commit.
func (m *Machine) whyNoUpgrade(rules uint64) advice.Text {
	if m.KnownRules() < rules {
		var older []string
		for _, p := range m.conf.Members {
			if replica.RulesOf(m.order.Membership().LevelOf(p)) < rules {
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
