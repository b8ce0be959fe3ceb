// SPDX-License-Identifier: Apache-2.0

package flush

import (
	"encoding/binary"

	"evensong/internal/proto/evs"
)

// LooksLikeOK reports whether a message has the form of a FLUSH_OK. It is for sessions without a Machine.
func LooksLikeOK(service Service, messType int16, data []byte) bool {
	return messType == TypeFlushOK && service == FIFO && len(data) == idBytes
}

// NamesView reports whether data is the ID of a view, in either byte order.
func NamesView(data []byte, id evs.ViewID) bool {
	if len(data) != idBytes {
		return false
	}
	return parseID(data, binary.LittleEndian) == id || parseID(data, binary.BigEndian) == id
}
