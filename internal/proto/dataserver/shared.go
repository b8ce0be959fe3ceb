// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"evensong/internal/proto/data"
	"evensong/internal/proto/frame"
)

// lastAnswer is the range of the last ANSWER in connection.out. Answers to the next operations can join it.
type lastAnswer struct{ from, to int }

// answer sends the answer to an operation or a registration.
func (m *Machine) answer(conn *connection, a *data.Applied) {
	if conn == nil {
		return // its client is at another daemon
	}
	info := frame.NativeAnswerInfo{
		Client: uint64(a.Client), Number: a.Number, Position: m.state.At(), Version: a.Answer.Version,
		Outcome: uint8(a.Answer.Outcome), Value: a.Answer.Value,
	}
	last := &conn.lastAnswer
	if conn.shares && last.to == len(conn.out) && frame.JoinNativeAnswer(conn.out[last.from:], &info) {
		return
	}
	m.enqueue(conn, func(b []byte) []byte {
		last.from = len(b)
		b = frame.AppendNativeAnswer(b, stream, &info)
		last.to = len(b)
		return b
	})
}
