// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"fmt"
	"strings"

	"evensong/internal/admin/api"
)

// usedFeatures are the names of the protocol features that the configuration uses.
func usedFeatures(features []api.Feature) string {
	var used []string
	for _, f := range features {
		if f.Used {
			used = append(used, f.Name)
		}
	}
	return strings.Join(used, ", ")
}

// olderRelease lists the daemons to upgrade, and on further lines the features that are unused until then. It returns
// nothing if there are none.
func olderRelease(features []api.Feature) (lines []string) {
	older := api.OlderMembers(features)
	if len(older) == 0 {
		return nil
	}
	lines = append(lines, fmt.Sprintf("%s: upgrade these daemons. Until then, the cluster does not use", strings.Join(older, " ")))
	for _, f := range features {
		if len(f.Lacking) == 0 {
			continue
		}
		text := f.Name
		if f.Text != "" {
			text += ": " + f.Text
		}
		if len(f.Lacking) < len(older) {
			text += fmt.Sprintf(" (not supported by %s)", strings.Join(f.Lacking, " "))
		}
		lines = append(lines, "  "+text)
	}
	return lines
}
