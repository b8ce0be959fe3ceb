// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"

	"evensong/internal/proto/evs"
)

// A daemon that has given up updates keeps a notice until an operator acknowledges it. It tells the other replicas, so
// that the status of no daemon looks healthy meanwhile.

// HandleNotice reports whether the owner has a notice that is not acknowledged.
func (m *Machine) HandleNotice(open bool, fx *Effects) {
	if open != m.notice {
		m.notice = open
		m.tellNotice(fx)
	}
}

func (m *Machine) tellNotice(fx *Effects) {
	if m.checks && !m.state.isEnded() {
		fx.send(evs.Agreed, append(appendHead(nil, kindNotice, m.ring), flag(m.notice)))
	}
}

func (m *Machine) takeNotice(from string, open bool) {
	m.noticed = slices.DeleteFunc(m.noticed, func(name string) bool { return name == from })
	if open {
		m.noticed = append(m.noticed, from)
	}
}

// Noticed returns the names of the members that have an open notice.
func (m *Machine) Noticed() []string {
	names := slices.DeleteFunc(slices.Clone(m.noticed), func(name string) bool { return name == m.cfg.Me })
	if m.notice {
		names = append(names, m.cfg.Me)
	}
	slices.Sort(names)
	return names
}
