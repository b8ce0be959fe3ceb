// SPDX-License-Identifier: Apache-2.0

// Package history is the history of a daemon: what happened to daemons, groups and clients, and what operators did. A
// Log keeps it in memory and in the state directory. It never makes the daemon wait.
package history

import (
	"slices"
	"time"

	"evensong/internal/proto/evs"
)

// Kind is the kind of an event.
type Kind string

// The kinds. Readers ignore unknown ones.
const (
	Start      Kind = "start"       // the daemon started. Unclean: its last run ended without a shutdown
	Stop       Kind = "stop"        // it stopped. Unclean: without informing the others. Command: drain or terminate
	Membership Kind = "membership"  // Ring, Members, Joined, Gone, Causes, Token, Pass, Held
	RingLeft   Kind = "ring-left"   // the daemon noticed a fault of Ring and left it. Reason, Daemons
	Stall      Kind = "stall"       // the process got no processor time for Seconds
	Overload   Kind = "overload"    // the daemon gets too little processor time. Over: it gets enough again
	Silence    Kind = "silence"     // Daemons did not answer the roll call of Ring for Seconds
	Flapping   Kind = "flapping"    // Daemons, or this one, stall and stay out. Over: this one returns
	Late       Kind = "late"        // Daemons, or this one, answer late and stay out. Over: this one returns
	Lossy      Kind = "lossy"       // Daemons, or this one, lose packets on most links and stay out. Over: this one returns
	Cut        Kind = "cut"         // Links carry no packets, and Daemons run outside the ring. Over: no cut is known
	PacketSize Kind = "packet-size" // long packets do not reach Daemons, or reach them again
	Network    Kind = "network"     // the operating system refuses or loses datagrams, or has stopped doing so
	Damage     Kind = "damage"      // files of the replicated data are damaged. Reason. Over: they are repaired
	Loss       Kind = "loss"        // acknowledged updates may be lost. Reason. Each start repeats an open loss
	Client     Kind = "client"      // a client reads too slowly, or the daemon closed its session. Client, Reason
	Group      Kind = "group"       // the view of Group changed. Size, Client, Reason
	Operator   Kind = "operator"    // Command, By, Result. Over: a partition has expired
	Omitted    Kind = "omitted"     // Size events were not recorded
)

// Event is an event in the history. Kind decides which fields are set.
type Event struct {
	ID   uint64    `json:"id"` // rises within a daemon, also across restarts
	Time time.Time `json:"time"`
	Kind Kind      `json:"kind"`
	Text string    `json:"text"` // for operators

	Ring    string   `json:"ring,omitempty"`
	Members []string `json:"members,omitempty"` // in ring order
	Joined  []string `json:"joined,omitempty"`
	Gone    []string `json:"gone,omitempty"`
	Causes  []Cause  `json:"causes,omitempty"`
	Daemons []string `json:"daemons,omitempty"` // the other daemons concerned
	// Links carry no packets, although the daemons at both ends run.
	Links []evs.Link `json:"links,omitempty"`
	// Token is when the daemon last had the token of the previous ring. A process that was paused finds the token
	// waiting.
	Token time.Time `json:"token,omitzero"`
	Pass  uint64    `json:"pass,omitempty"` // how often the token had been passed on until then
	Held  bool      `json:"held,omitempty"` // the ring was idle, and the daemon had held the token for up to 75 ms

	Group  string `json:"group,omitempty"`
	Client string `json:"client,omitempty"` // private name
	Size   int    `json:"size,omitempty"`   // members of the group, or events that are missing
	Reason string `json:"reason,omitempty"`

	Seconds float64 `json:"seconds,omitempty"`
	Unclean bool    `json:"unclean,omitempty"`
	Over    bool    `json:"over,omitempty"` // the trouble has ended
	Slow    bool    `json:"slow,omitempty"` // the client was disconnected because it read too slowly

	Command string `json:"command,omitempty"`
	By      string `json:"by,omitempty"`     // the operator that gave the command
	Result  string `json:"result,omitempty"` // done, refused or failed
}

// Record is an event with the daemon that has recorded it.
type Record struct {
	Daemon string `json:"daemon"`
	Event
}

// Cause is a reason for a membership change, with the daemons that left or joined for it.
type Cause struct {
	Reason  string   `json:"reason"`
	Daemons []string `json:"daemons"`
}

// Page is a part of a daemon's history, oldest event first.
type Page struct {
	Daemon string  `json:"daemon"`
	Events []Event `json:"events"`
	Next   uint64  `json:"next"`           // the value of after for the events that follow
	More   bool    `json:"more,omitempty"` // there are further events already
}

// Sides returns the members of a new ring that joined the others, and the others. joined is one member's record. The
// smaller side joins; at a tie, the one without the representative. So all members give the same answer.
func Sides(members, joined []string) (came, stayed []string) {
	for _, m := range members {
		if slices.Contains(joined, m) {
			came = append(came, m)
		} else {
			stayed = append(stayed, m)
		}
	}
	if len(came) > len(stayed) || len(came) > 0 && len(came) == len(stayed) && came[0] == members[0] {
		return stayed, came
	}
	return came, stayed
}
