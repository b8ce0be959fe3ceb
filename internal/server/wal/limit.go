// SPDX-License-Identifier: Apache-2.0

package wal

// FitMemory keeps segments small enough for a daemon with some memory, because Open reads each one at once. Zero memory
// is unknown.
func (l *Log) FitMemory(memory int64) {
	if memory > 0 {
		l.limit = min(l.limit, uint64(memory)/8)
	}
}
