// SPDX-License-Identifier: Apache-2.0

package history

import "evensong/internal/proto/evs"

// advice is what an operator can do about a cause; empty if nothing is wrong.
func (j *inquiry) advice(f *Finding) string {
	const network = "test the network: evensong doctor"
	switch f.Kind {
	case CauseProcess:
		return "free CPU time on the machine of " + evs.Some(f.Daemons, ", ") +
			". Without timers in the file, daemons wait longer for each other by themselves"
	case CauseToken, CauseLink:
		return network
	case CauseLate:
		return LateAdvice(f.Daemons[0])
	case CausePacketSize:
		return "correct the MTU of the path; to find it: evensong doctor"
	case CauseSlowClient:
		return "have the program receive in a thread of its own, and do the work elsewhere"
	case CauseCrash:
		return "read the end of its log: journalctl -u evensong"
	case CauseUnknown:
		for _, peer := range f.Daemons {
			if j.of[peer] == nil {
				return "start " + peer + " or repair its network, and ask again: its own events often decide"
			}
			if j.silence(peer) != nil {
				return "check whether the process of " + peer + " has paused, and ask again; otherwise " + network
			}
		}
		return network
	}
	return ""
}
