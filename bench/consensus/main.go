// SPDX-License-Identifier: Apache-2.0

// Consensus measures Evensong's replicated data, and compares it with the Raft library hashicorp/raft and with the etcd
// server, which it builds from the Go module. It needs Linux, and for links with a delay or a limit also root and
// iproute2. bench/README.md has the parts and their methods.
//
//	go run -C bench ./consensus -o markdown
//	go run -C bench ./consensus -parts latency -in 3-20ms
//	go run -C bench ./consensus -parts etcd
//
// All members run on this machine. With Evensong and hashicorp/raft, the calling program is the member. With etcd it
// has a server. The system "port" has separate daemons of Evensong, with the clients of etcd.
//
// One system at a time has a load, in an order that changes with each round. Figures are medians of the rounds.
//
// Data on disk is in the folder of temporary files.
package main

import (
	"fmt"
	"time"

	"evensong/bench/run"
)

func main() {
	run.Main("consensus", &deployments{}, map[string]run.Role{
		"program": {Args: 5, Run: runProgram},
		"filler":  {Args: 3, Run: runFiller},
	})
}

// setting is what all systems of a comparison have in common.
type setting struct {
	Members    int
	Disk       bool          // else the data is in memory
	Trip       time.Duration // round trip between members; zero: loopback, unless Mbit is set
	Mbit       int           // limit of each link in each direction; zero: none
	ValueBytes int           // zero: usualBytes
}

// title is for people.
func (s setting) title() string {
	text := fmt.Sprintf("%d members", s.Members)
	if s.Disk {
		text += ", on disk"
	}
	if s.Trip > 0 {
		text += fmt.Sprintf(", round trip %v", s.Trip)
	}
	if s.Mbit > 0 {
		text += fmt.Sprintf(", %d Mbit/s", s.Mbit)
	}
	return text
}

// bench is one run of this program.
type bench struct {
	*run.Bench
	clusters int             // started so far
	ticks    func() cpuTicks // nil: stolen time repeats no measurement
}
