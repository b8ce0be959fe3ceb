// SPDX-License-Identifier: Apache-2.0

package evs

import (
	"fmt"
	"strings"
)

// mostNames is the length of the longest list of daemons that a text for people has in full.
const mostNames = 10

// Some joins the names of daemons for people. Of a long list, it names the first ones and counts the others.
func Some(names []string, separator string) string {
	if len(names) <= mostNames {
		return strings.Join(names, separator)
	}
	return fmt.Sprintf("%s and %d others", strings.Join(names[:mostNames-1], separator), len(names)-mostNames+1)
}
