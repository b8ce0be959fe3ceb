// SPDX-License-Identifier: Apache-2.0

package api

import (
	"slices"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/evs"
)

// judgeUnlisted describes the daemons that this one refuses because no member lists them, and those that refuse it.
func judgeUnlisted(r advice.Reader, s *Status) (out []Finding) {
	var refused, refusing []string
	for _, d := range s.Unlisted {
		refused = append(refused, d.Name+" at "+d.Address)
	}
	for _, d := range s.RefusedBy {
		refusing = append(refusing, d.Name)
	}
	if len(refused) > 0 {
		f := KindUnlisted.says("refusing a daemon that no member lists: %s", evs.Some(refused, ", "))
		out = append(out, f.next(advice.AdmitIt().For(r)))
	}
	if len(refusing) > 0 {
		f := KindUnlisted.says("this daemon is not listed at %s, and cannot join", evs.Some(refusing, ", "))
		out = append(out, f.next(advice.GetAdmitted().For(r)))
	}
	return out
}

// IsRefusedBy reports whether RefusedBy has the daemon with a name.
func (s *Status) IsRefusedBy(name string) bool {
	return slices.ContainsFunc(s.RefusedBy, func(d Stranger) bool { return d.Name == name })
}
