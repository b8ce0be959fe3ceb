// SPDX-License-Identifier: Apache-2.0

package rig

import (
	"context"
	"fmt"
	"log/slog"
	"strings"

	"evensong/internal/sim/network"
)

// Logger returns a logger that adds lines to the network's history, under a name.
func (r *Rig) Logger(name string) *slog.Logger { return slog.New(historyHandler{r.Net, name}) }

// A historyHandler omits the attributes that differ between daemons, so that equal reports share a line.
type historyHandler struct {
	net  *network.Network
	name string
}

func (historyHandler) Enabled(_ context.Context, level slog.Level) bool {
	return level >= slog.LevelInfo
}
func (h historyHandler) WithAttrs([]slog.Attr) slog.Handler { return h }
func (h historyHandler) WithGroup(string) slog.Handler      { return h }

func (h historyHandler) Handle(_ context.Context, r slog.Record) error {
	var line strings.Builder
	line.WriteString(r.Message)
	for a := range r.Attrs {
		if a.Key != "proc" && a.Key != "ring" {
			fmt.Fprintf(&line, "  %s: %v", a.Key, a.Value)
		}
	}
	h.net.Lock()
	defer h.net.Unlock()
	h.net.History.Add(h.name, line.String())
	return nil
}
