// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"context"
	"log/slog"
	"slices"

	"evensong/internal/config"
	"evensong/internal/longname"
)

// Named returns a logger whose lines end with the daemon's name, so that several daemons can share a log.
func Named(log *slog.Logger, daemon string) *slog.Logger {
	if h, ok := log.Handler().(namingHandler); ok && h.name == daemon {
		return log
	}
	return slog.New(namingHandler{log.Handler(), daemon, new(longname.Table)})
}

// addLongNames adds the long names of a configuration to a table.
func addLongNames(t *longname.Table, c *config.Config) {
	for short, long := range c.LongNames() {
		t.Add(short, long)
	}
}

// namingHandler adds the name to lines that do not have one. It replaces short names of daemons by long ones.
type namingHandler struct {
	slog.Handler
	name string
	long *longname.Table
}

// Handle implements slog.Handler.
func (h namingHandler) Handle(ctx context.Context, r slog.Record) error {
	named, out := false, slog.NewRecord(r.Time, r.Level, r.Message, r.PC)
	r.Attrs(func(a slog.Attr) bool {
		named = named || a.Key == "proc"
		if r.Message != "configuration" { // such a line says which short name a daemon gets
			a = h.withLongNames(a)
		}
		out.AddAttrs(a)
		return true
	})
	if !named {
		out.AddAttrs(slog.String("proc", h.long.In(h.name)))
	}
	return h.Handler.Handle(ctx, out)
}

// withLongNames replaces the short names in a text, or in a list of texts.
func (h namingHandler) withLongNames(a slog.Attr) slog.Attr {
	switch v := a.Value.Any().(type) {
	case string:
		return slog.String(a.Key, h.long.In(v))
	case []string:
		list := slices.Clone(v)
		for i := range list {
			list[i] = h.long.In(list[i])
		}
		return slog.Any(a.Key, list)
	}
	return a
}

// WithAttrs implements slog.Handler.
func (h namingHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return namingHandler{h.Handler.WithAttrs(attrs), h.name, h.long}
}

// WithGroup implements slog.Handler.
func (h namingHandler) WithGroup(name string) slog.Handler {
	return namingHandler{h.Handler.WithGroup(name), h.name, h.long}
}
