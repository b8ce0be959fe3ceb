// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package main

import (
	"errors"
	"time"
)

func delaySyncs(time.Duration) error { return errors.New("slow syncs need Linux") }
