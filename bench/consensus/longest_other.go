// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package main

import "errors"

type syncTrace struct{}

func sharedTrace() (*syncTrace, error) { return nil, errors.ErrUnsupported }

func (*syncTrace) start() func() ([]syncEvent, error) { panic("only Linux has a trace") }
