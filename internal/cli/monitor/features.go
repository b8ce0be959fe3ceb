// SPDX-License-Identifier: Apache-2.0

package monitor

import (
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
