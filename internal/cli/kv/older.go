// SPDX-License-Identifier: Apache-2.0

package kv

import (
	"context"
	"fmt"

	"evensong/internal/cli"
	"evensong/internal/proto/update"
	"evensong/internal/shared/dataclient"
)

// This file handles daemons of 0.1.0.

// guardOlder refuses to delete the entry of a lock at a daemon that would permit it. The holder's command would
// continue for a moment beside that of the next holder.
func (s *Session) guardOlder(ctx context.Context, space, m, key string) error {
	if !update.IsRoster(m) {
		return nil
	}
	older, err := dataclient.IsOlder(ctx, s, space)
	if !older {
		return err
	}
	return &cli.ExitError{
		Code: cli.ExitRefused, Err: fmt.Errorf("%s/%s ends with its program; end that instead", m, key),
		Hint: fmt.Sprintf("%q shows which program that is", command("list", space, m)),
	}
}
