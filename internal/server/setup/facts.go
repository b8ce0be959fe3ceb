// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"fmt"
	"strings"

	"evensong/internal/proto/membership"
	"evensong/internal/proto/ring"
	"evensong/internal/server/config"
)

// compareFacts describes how the facts of another daemon differ from those of the daemon with this name.
//
// A daemon without timer settings reports a token timeout that follows from the addresses, and
// the facts have no flag for that. So a default value does not prove a setting, and only a daemon that has a setting
// reports a difference from it.
func compareFacts(c *config.Config, name string, ours, theirs config.Facts) []string {
	var timers []string
	hasWideDefault := theirs.TokenTimeout == membership.WideTokenTimeout
	hasDefault := hasWideDefault || theirs.TokenTimeout == ring.Config{}.WithDefaults().TokenTimeout
	switch {
	case ours.TokenTimeout == theirs.TokenTimeout:
	case c.Timers.AreMeasured() && hasDefault:
		ours.TokenTimeout = theirs.TokenTimeout
	case c.Timers.AreMeasured():
		ours.TokenTimeout = RingConfig(c).TokenTimeout
	case hasWideDefault && c.Wide, hasDefault && c.Timers.TokenTimeout == 0:
		const format = "timer settings differ: %s sets %s, the other daemon has other settings or none"
		timers = append(timers, fmt.Sprintf(format, name, strings.Join(c.Timers.Settings(), " and ")))
		ours.TokenTimeout = theirs.TokenTimeout
	}
	return append(config.Diff(ours, theirs, [2]string{name, "the other daemon"}), timers...)
}
