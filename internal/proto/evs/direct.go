// SPDX-License-Identifier: Apache-2.0

package evs

// Direct is a number that one member tells another, outside the order. It can be lost, late or duplicated.
type Direct struct {
	Ring   RingID
	Number uint64
	Sender uint16 // index in the ring
	Verb   Verb
}

// Verb is the meaning of Direct.Number.
type Verb uint8

const (
	// VerbHold says that the sender has written its log up to this position.
	VerbHold Verb = iota + 1
	// VerbAsk asks whether the receiver is still in the ring. The number counts the sender's questions.
	VerbAsk
	// VerbConfirm answers the question with this number.
	VerbConfirm
	// VerbCall calls the roll, and VerbHere answers with the number of the round.
	VerbCall
	VerbHere
)
