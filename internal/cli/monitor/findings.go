// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/shared/termsafe"
)

// lineOf returns the name of the line that shows a finding.
func lineOf(f api.Finding) string {
	line, _, _ := strings.Cut(f.Kind, "/")
	return line
}

// stateText says whether the daemon serves clients. If it does, the text names its first failure.
func stateText(s *api.Status, found []api.Finding) string {
	switch {
	case !s.Ready:
		return "not ready: " + s.NotReady
	case len(found) > 0 && found[0].Level.Fails():
		return "ready, but " + found[0].Summary
	}
	return "ready"
}

// writeFindings prints the findings that the lines about the state, the primary component and the data do not have. A
// summary has only the first few of each kind.
func writeFindings(row rowFunc, s *api.Status, found []api.Finding, list lister) {
	count := map[string]int{}
	for _, f := range found {
		line := lineOf(f)
		count[f.Kind]++
		switch n := count[f.Kind]; {
		case line == "state" || line == "primary" || line == "data":
		case list == listAll || n <= overviewRows:
			row(line, "%s", findingText(f, list))
		case n == overviewRows+1:
			row(line, "and more")
		}
	}
	if s.Embedded && count[api.KindDiffers.Name]+count[api.KindExcluded.Name] > 0 {
		row("", "%s", api.EmbeddedAdvice)
	}
}

// findingText returns a problem and its remedy.
func findingText(f api.Finding, list lister) string {
	text := f.Text + "; " + f.Next
	if f.About != nil {
		text = list.join(f.About) + ": " + text
	}
	return termsafe.Escape(text)
}

// remark returns the warnings about a daemon in one line.
func remark(s *api.Status, now time.Time, list lister) string {
	return strings.Join(warnings(s, now, list), "; ")
}

// warnings returns the problems of a daemon for a note below a table. Only failures have their remedy.
func warnings(s *api.Status, now time.Time, list lister) (parts []string) {
	if s.NotReady != "" {
		parts = append(parts, s.NotReady)
	}
	if p := s.Partition; p != nil {
		parts = append(parts, fmt.Sprintf("partitioned, component %d for %v", p.Component, p.Remaining))
	}
	for _, f := range api.Problems(now, s) {
		text := termsafe.Escape(f.Text)
		switch {
		case f.Is(api.KindNotReady, api.KindCutOff, api.KindVoterGone): // other parts say the same
			continue
		case f.Level == api.Failure:
			text = findingText(f, list)
		case f.About != nil:
			text = lineOf(f) + " " + list.join(f.About)
		}
		if !slices.Contains(parts, text) {
			parts = append(parts, text)
		}
	}
	return parts
}
