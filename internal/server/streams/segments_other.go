// SPDX-License-Identifier: Apache-2.0

//go:build !unix

package streams

import "syscall"

const canLimitSegments = false

func limitSegments(syscall.RawConn) {}
