// SPDX-License-Identifier: Apache-2.0

package sim

// eventKind is the kind of an event.
type eventKind uint8

const (
	evDatagram eventKind = iota + 1 // dgram arrives at host a
	evTimer                         // host a's Advance
	evDeliver                       // host a has time to deliver messages
	evInput                         // bytes of connection c reach its daemon
	evReadable                      // bytes of connection c reach its client
	evStep                          // host a may have processor time
	evCall                          // call
)

// event is one entry of the queue. Which fields are set depends on its kind.
type event struct {
	dgram *datagram
	conn  *conn
	call  func()
	a     int32
	kind  eventKind
}
