// SPDX-License-Identifier: Apache-2.0

package node

import (
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/evs"
)

// The node connects clients, the order, the replica and package dataserver. One Put of a program takes this way:
//
//  1. replicated.Space.send writes an UPDATE frame to the program's connection.
//  2. update checks the client's rights, and submits the update to the order as a Safe message.
//  3. handleReplica runs at every daemon when the order delivers it. The replica appends it to its log.
//  4. host.dataDisk writes the log to disk, and calls HandleDataWritten. The replica tells the other daemons.
//     The update commits when a majority of the voters has written it.
//  5. handEntries puts the committed update into Effects.Data.
//  6. host.applier gives it to package dataserver, which applies it to the data.State, and encodes CHANGE and ANSWER.
//  7. HandleServed queues these frames for the clients.
//  8. replicated.Space.handleAnswer lets the Put return.
//
// The simulator and evensongtest take the place of package host in steps 4 and 6.
//
//	data_requests.go  frames of clients (step 2)        data_reads.go     read indexes and latest reads
//	data_replica.go   the replica (step 3)              data_json.go      requests in JSON
//	data_disk.go      reports of the disk (step 4)      data_snapshot.go  when a snapshot replaces the log
//	data_apply.go     dataserver (steps 5 and 7)        data_memory.go    data that is too large for the daemon
//	data_status.go    whether updates commit            data_fault.go     a daemon whose data has failed
//	data_operator.go  commands of operators             data_committimes.go  the time from step 2 to the commit

const (
	aheadBytes = 1 << 20  // of entries that are handed over and not applied
	handBytes  = 64 << 10 // of entries in one input: answers come after its last entry
	entryCost  = 64       // what an entry counts beside its bytes
	askCost    = 1 << 10  // cost of a request, in bytes of input
	logBytes   = 16 << 20 // of entries in the log, before a snapshot takes their place
	failedLogs = 4        // times logBytes, after which a daemon gives up data that have failed
	openBytes  = 64 << 20 // of entries that wait for full or slow disks; then updates wait until half of that is left
)

// dataFeed tracks the inputs that the node hands over to package dataserver, and the results that come back.
type dataFeed struct {
	changed bool               // there may be inputs to hand over
	queue   []dataserver.Input // inputs for the next Effects.Data

	// The last InputStatus had these values.
	reported bool // false before the first one
	status   dataserver.Status
	epoch    data.Epoch
	ring     evs.RingID
	limit    uint64        // Config.DataLimit
	lease    time.Duration // length of the lease that the timers need
	resets   uint64        // how often the replica had replaced its whole log

	// Package dataserver lags behind by these amounts.
	next     data.Position // position of the next entry to hand over
	ahead    int           // bytes of entries that are not applied; see aheadBytes
	handed   int           // inputs that are not handled
	statuses int           // status inputs among them
	void     int           // inputs among them from before the replica replaced its log
	asked    bool          // an InputSnapshot has no answer yet

	// Package dataserver has reported these values last.
	deadline time.Duration // for dataserver.InputTime; zero: none
	usage    dataserver.Usage
	progress dataserver.Progress

	fault dataserver.Fault // why package dataserver has stopped
	gone  bool             // the replica has dropped its log after that fault: see giveUp
	full  bool             // too many entries wait for disks: see openBytes

	started   uint64        // see Config.Started
	searching time.Duration // when the daemon began to look for other daemons
	seen      bool          // a daemon with data was connected: see DataUnready

	memory memoryState
	shrink shrinking
	timer  commitTimer
}
