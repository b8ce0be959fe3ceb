// SPDX-License-Identifier: Apache-2.0

package api

import (
	"slices"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/evs"
)

// TooOld is a running daemon that another one refuses, because its release is before 0.8.0.
type TooOld struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	// Configured is true if it is a voter, or the configuration has its name or its address.
	Configured bool `json:"configured,omitempty"`
}

// IsTooOld reports whether the daemon refuses another one for its release.
func (s *Status) IsTooOld(name string) bool {
	return slices.ContainsFunc(s.TooOld, func(d TooOld) bool { return d.Name == name })
}

// WaitsForTooOld reports whether updates wait while refused daemons of the cluster run. These may have a quorum.
func (s *Status) WaitsForTooOld() bool {
	return !s.Data.Commits && slices.ContainsFunc(s.TooOld, func(d TooOld) bool { return d.Configured })
}

// TooOldFindings reports the refused daemons, with the remedy.
func (s *Status) TooOldFindings() []Finding {
	if len(s.TooOld) == 0 {
		return nil
	}
	var names []string
	for _, d := range s.TooOld {
		names = append(names, d.Name+" at "+d.Address)
	}
	text, remedy := advice.TooOld(evs.Some(names, ", "), s.Data.Commits)
	return []Finding{KindTooOld.says("%s", text).next(remedy)}
}
