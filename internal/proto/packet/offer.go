// SPDX-License-Identifier: Apache-2.0

package packet

import "encoding/binary"

// Offer says that its sender repeats the receiver's new data packets to some members, or acknowledges such an offer.
//
//	+0  as Question: the asker is the repeater, and a higher number replaces its earlier offers
//	+24 bytes 2 · members, one bit for each index in the ring
//
// A withdrawal and an acknowledgment end after the Question.
type Offer struct {
	Question
	Bytes   uint16 // the longest packet that the sender repeats; zero: it repeats none
	Members Bits
}

// AppendOffer appends o's body to b.
func AppendOffer(b []byte, o Offer) []byte {
	b = AppendQuestion(b, o.Question)
	if o.Bytes == 0 {
		return b
	}
	b = binary.LittleEndian.AppendUint16(b, o.Bytes)
	return append(b, o.Members...)
}

// ParseOffer reads the body of an offer. Members aliases body.
func ParseOffer(body []byte) (Offer, error) {
	q, err := ParseQuestion(KindOffer, body[:min(len(body), QuestionSize)])
	if err != nil || len(body) == QuestionSize {
		return Offer{Question: q}, err
	}
	rest := body[QuestionSize:]
	if len(rest) <= 2 || q.Sender != q.Asker {
		return Offer{}, ErrBody
	}
	o := Offer{Question: q, Bytes: binary.LittleEndian.Uint16(rest), Members: rest[2:]}
	if o.Bytes == 0 || len(o.Members) > (MaxProcs+7)/8 {
		return Offer{}, ErrBody
	}
	return o, nil
}
