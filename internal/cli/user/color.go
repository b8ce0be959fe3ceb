// SPDX-License-Identifier: Apache-2.0

package user

import (
	"evensong/client"
)

// Colors of a terminal, as escape sequences. They separate views from messages, and mark events that can mean lost
// messages.
const (
	colorNone  = ""
	colorView  = "\x1b[32m"
	colorAlert = "\x1b[33m"
	colorName  = "\x1b[36m"
	colorOff   = "\x1b[0m"
)

func colorOf(ev client.Event) string {
	switch ev := ev.(type) {
	case *client.View:
		if ev.Cause == client.CausedByNetwork {
			return colorAlert
		}
		return colorView
	case *client.Transition, *client.Rejected, *client.PrimaryChange, *client.Lost:
		return colorAlert
	case *client.SelfLeave, *client.Moved:
		return colorView
	}
	return colorNone
}

// paint returns the text in a color if on is set.
func paint(on bool, color, text string) string {
	if !on || color == colorNone {
		return text
	}
	return color + text + colorOff
}
