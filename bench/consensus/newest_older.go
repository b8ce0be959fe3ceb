// SPDX-License-Identifier: Apache-2.0

//go:build older

package main

import (
	"context"
	"errors"

	"evensong/bench/run"
	"evensong/replicated"
)

var rawCodec run.Raw

var batchOptions []replicated.Option

func openEmbedded(context.Context, string, string, int, []string) (store, error) {
	return nil, errors.ErrUnsupported
}
