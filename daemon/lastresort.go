// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"log/slog"

	"evensong/internal/proto/node"
)

// lastResort is the log of a daemon without a Logger. It passes only the warning about the voters to slog.Default. The
// operator must learn that the cluster may tolerate fewer failures than Config.Voters suggests.
type lastResort struct{}

func (lastResort) Enabled(_ context.Context, level slog.Level) bool { return level == slog.LevelWarn }
func (h lastResort) WithAttrs([]slog.Attr) slog.Handler             { return h }
func (h lastResort) WithGroup(string) slog.Handler                  { return h }

func (lastResort) Handle(ctx context.Context, r slog.Record) error {
	isAboutVoters := false
	for a := range r.Attrs {
		isAboutVoters = isAboutVoters || a.Key == node.ListedKey
	}
	h := slog.Default().Handler()
	if !isAboutVoters || !h.Enabled(ctx, r.Level) {
		return nil
	}
	return h.Handle(ctx, r)
}
