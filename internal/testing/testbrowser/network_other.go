// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package testbrowser

import "errors"

func runInside() (int, error) { return 0, errors.New("only Linux has them") }

func startLoopback() error { return nil }
