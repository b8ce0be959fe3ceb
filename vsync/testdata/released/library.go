// SPDX-License-Identifier: Apache-2.0

package vsync_test

import (
	"context"
	"errors"

	"evensong/client"
	old "evensong/internal/released/vsync"
	"evensong/vsync"
)

// TestReleasedReplicas adds this file and the released packages to the tests.
func init() {
	releasedLibrary = func(under *client.Conn, r vsync.Replica) (replicaSession, func(context.Context) error, error) {
		c, err := old.Wrap(under, old.WithAutoFlush())
		replica := old.Replica{
			Save: r.Save, Load: r.Load, Ready: r.Ready, Summary: r.Summary, Warn: r.Warn,
			Apply:         func(m *old.Message) { r.Apply((*vsync.Message)(m)) },
			BeforeReplace: func(old.Candidate) { r.BeforeReplace(vsync.Candidate{}) },
			Event: func(ev old.Event) {
				switch ev := ev.(type) {
				case *old.View:
					r.Event((*vsync.View)(ev))
				case *old.Message:
					r.Event((*vsync.Message)(ev))
				}
			},
		}
		return c, func(ctx context.Context) error { return convertError(replica.Run(ctx, c, "g")) }, err
	}
}

func convertError(err error) error {
	switch {
	case errors.Is(err, old.ErrStateLost):
		return vsync.ErrStateLost
	case errors.Is(err, old.ErrBacklogFull):
		return vsync.ErrBacklogFull
	}
	return err
}
