// SPDX-License-Identifier: Apache-2.0

package api

import (
	"slices"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/evs"
)

// UnlistedFindings describes the daemons that this one refuses because no member lists them, and those that refuse it.
func (s *Status) UnlistedFindings(r advice.Reader) (out []Finding) {
	var refused, refusing []string
	for _, d := range s.Unlisted {
		refused = append(refused, d.Name+" at "+d.Address)
	}
	for _, d := range s.RefusedBy {
		refusing = append(refusing, d.Name)
	}
	if len(refused) > 0 {
		out = append(out, Finding{
			Text: "refusing a daemon that no member lists: " + evs.Some(refused, ", "), Next: advice.AdmitIt().For(r),
		})
	}
	if len(refusing) > 0 {
		out = append(out, Finding{
			Text: "this daemon is not listed at " + evs.Some(refusing, ", ") + ", and cannot join",
			Next: advice.GetAdmitted().For(r),
		})
	}
	return out
}

// IsRefusedBy reports whether RefusedBy has the daemon with a name.
func (s *Status) IsRefusedBy(name string) bool {
	return slices.ContainsFunc(s.RefusedBy, func(d Stranger) bool { return d.Name == name })
}
