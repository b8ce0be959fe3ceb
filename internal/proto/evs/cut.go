// SPDX-License-Identifier: Apache-2.0

package evs

import (
	"fmt"
	"slices"
	"strings"
)

// mostLinks is the longest list of links that CutText prints in full.
const mostLinks = 6

// A Link is one direction between two daemons.
type Link struct {
	From string `json:"from"`
	To   string `json:"to"`
}

// CutText says that some links are cut, and in which direction. Of a long list, it names the first ones.
func CutText(cuts []Link) string {
	var parts []string
	for i, l := range cuts {
		back := slices.Index(cuts, Link{From: l.To, To: l.From})
		switch {
		case back < 0:
			parts = append(parts, "from "+l.From+" to "+l.To)
		case back > i:
			parts = append(parts, "between "+l.From+" and "+l.To)
		}
	}
	if len(parts) > mostLinks {
		parts = append(parts[:mostLinks-1], fmt.Sprintf("on %d other links", len(parts)-mostLinks+1))
	}
	return "packets do not pass " + strings.Join(parts, ", nor ")
}
