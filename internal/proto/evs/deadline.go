// SPDX-License-Identifier: Apache-2.0

package evs

import "time"

// Sooner returns the earlier of two deadlines. Zero means never.
func Sooner(a, b time.Duration) time.Duration {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}
