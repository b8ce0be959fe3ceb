// SPDX-License-Identifier: Apache-2.0

package testwire

import (
	"io"

	"evensong/internal/proto/frame"
)

// Handshake opens a session that receives views, for a client that reads and writes its own frames. It returns the
// private group, and reads no byte beyond the daemon's answer.
func Handshake(conn io.ReadWriter, user string) (private string, err error) {
	hello := frame.Connect{Version: frame.Ours, User: user, Flags: frame.FlagMembership}
	choice, err := frame.AppendAuthChoice(nil, frame.AuthNull)
	if err != nil {
		return "", err
	}
	err = exchange(conn, hello.Append(nil), func(answer []byte) (int, frame.Code) {
		_, n, code := frame.ParseAuthList(answer)
		return n, code
	})
	if err != nil {
		return "", err
	}
	err = exchange(conn, choice, func(answer []byte) (n int, code frame.Code) {
		_, private, n, code = frame.ParseAccept(answer, frame.Ours)
		return n, code
	})
	return private, err
}

// exchange sends a request of the handshake, and reads until parse finds a whole answer.
func exchange(conn io.ReadWriter, request []byte, parse func([]byte) (int, frame.Code)) error {
	_, err := conn.Write(request)
	for answer := []byte(nil); err == nil; {
		n, code := parse(answer)
		if code != 0 {
			return code
		}
		if n > 0 {
			return nil
		}
		answer = append(answer, 0)
		_, err = io.ReadFull(conn, answer[len(answer)-1:])
	}
	return err
}
