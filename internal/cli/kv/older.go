// SPDX-License-Identifier: Apache-2.0

package kv

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"evensong/internal/cli"
	"evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
)

// This file handles daemons of 0.1.0.

// An Asker answers requests, as a [Session] does.
type Asker interface {
	Ask(ctx context.Context, r datajson.Request) (datajson.Answer, error)
}

// isFromOlder reports whether the daemon does not know a field or the verb of a valid request.
func isFromOlder(a *datajson.Answer) bool { return a.Reason == datajson.ReasonUnsupported }

// olderError advises an upgrade, for an answer that isFromOlder has matched.
func (s *Session) olderError(a *datajson.Answer) error {
	name := s.daemon[strings.LastIndexByte(s.daemon, '#')+1:]
	a.Text = fmt.Sprintf("the daemon %s runs an older release, which does not know this request; upgrade the daemons", name)
	return cli.Exit(cli.ExitRefused, errors.New(a.Text))
}

// IsOlder reports whether the daemon is of 0.1.0. That release knows no times to live, and does not protect locks.
func IsOlder(ctx context.Context, s Asker, space string) (bool, error) {
	a, err := s.Ask(ctx, datajson.Request{Do: datajson.DoList, Space: space, Prefix: new(""), Limit: 1, Stale: true})
	if a.Outcome == "" {
		return false, err
	}
	return a.Outcome == datajson.Invalid, nil
}

// guardOlder refuses to delete the entry of a lock at a daemon that would permit it. The holder's command would
// continue for a moment beside that of the next holder.
func (s *Session) guardOlder(ctx context.Context, space, m, key string) error {
	if !data.IsRoster(m) {
		return nil
	}
	older, err := IsOlder(ctx, s, space)
	if !older {
		return err
	}
	return &cli.ExitError{
		Code: cli.ExitRefused, Err: fmt.Errorf("%s/%s ends with its program; end that instead", m, key),
		Hint: fmt.Sprintf("%q shows which program that is", command("list", space, m)),
	}
}
