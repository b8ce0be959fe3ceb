// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package shm

import "errors"

// Open fails: daemons on this system have no pages.
func Open(int) (*Reader, error) { return nil, errors.ErrUnsupported }
