// SPDX-License-Identifier: Apache-2.0

package api

import (
	"fmt"
	"strings"
)

// Settings are values that can change while the daemon runs. In a request, nil and empty values change nothing. The
// answer has all current values. A restart returns to the values of the file.
type Settings struct {
	Window            *int   `json:"window,omitempty"`
	PersonalWindow    *int   `json:"personal_window,omitempty"`
	AcceleratedWindow *int   `json:"accelerated_window,omitempty"`
	LogLevel          string `json:"log_level,omitempty"` // debug, info, warn, error
}

// Windows reports whether the request changes a window.
func (s *Settings) Windows() bool {
	return s.Window != nil || s.PersonalWindow != nil || s.AcceleratedWindow != nil
}

// Partition is the request to ignore packets from daemons of other components. Send the same request to all daemons.
type Partition struct {
	// Components has the component of each daemon by name. Other daemons are in component 0.
	Components map[string]int `json:"components"`
	// Lease is the duration of the partition. The same request renews it. Zero means DefaultLease.
	Lease Duration `json:"lease_seconds,omitempty"`
	// Delay is when the partition begins. A daemon needs the time to answer another daemon that it will be separated
	// from.
	Delay Duration `json:"delay_seconds,omitempty"`
}

// PartitionState describes a current partition.
type PartitionState struct {
	Component  int            `json:"component"` // this daemon's
	Components map[string]int `json:"components"`
	Remaining  Duration       `json:"remaining_seconds"` // of the lease
}

// Drain is the request to accept no new clients, wait until the connected ones have left, and then stop.
type Drain struct {
	// Deadline is the maximum wait for clients. Then the daemon closes their sessions. Zero means DefaultDrain. To wait
	// for no client, use a microsecond.
	Deadline Duration `json:"deadline_seconds,omitempty"`
}

// DrainState is the progress of a drain.
type DrainState struct {
	Elapsed   Duration `json:"elapsed_seconds"`
	Remaining Duration `json:"remaining_seconds"`
	Sessions  int      `json:"sessions"` // still connected
}

// DrainEnd is the result of a drain.
type DrainEnd struct {
	Over   bool     `json:"over"`    // false: the drain continues, and the other fields are empty
	CutOff int      `json:"cut_off"` // sessions closed at the deadline
	Names  []string `json:"names"`   // the first of these sessions: private names, or addresses of clients without one
}

// Text is the end in words.
func (d *DrainEnd) Text() string {
	switch {
	case !d.Over:
		return "the drain continues"
	case d.CutOff == 0:
		return "all clients have disconnected"
	}
	names := strings.Join(d.Names, " ")
	if n := d.CutOff - len(d.Names); n > 0 {
		names += fmt.Sprintf(" and %d more", n)
	}
	return fmt.Sprintf("deadline reached; disconnected clients: %d (%s)", d.CutOff, strings.TrimSpace(names))
}

// Reloaded lists the changes of a reload.
type Reloaded struct {
	Changed []string `json:"changed"` // in sentences; empty if nothing changed
	Ignored []string `json:"ignored"` // settings that need a restart
	// Earlier are the settings in Ignored that the previous reload has reported, too.
	Earlier []string `json:"earlier,omitempty"`
}

// Done reports the result of a command.
type Done struct {
	Text string `json:"text"`
}
