// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"context"
	"log/slog"
	"slices"

	"evensong/internal/admin/longname"
	"evensong/internal/server/config"
)

// Named returns a logger whose lines end with the daemon's name, so that several daemons can share a log.
func Named(log *slog.Logger, daemon string) *slog.Logger {
	if h, ok := log.Handler().(namingHandler); ok && h.name == daemon {
		return log
	}
	return slog.New(namingHandler{Handler: log.Handler(), name: daemon, long: new(longname.Table)})
}

// addLongNames adds the long names of a configuration to a table.
func addLongNames(t *longname.Table, c *config.Config) {
	for short, long := range c.LongNames() {
		t.Add(short, long)
	}
}

// namingHandler adds the name to lines that do not have one. It also shows the long names of daemons.
type namingHandler struct {
	slog.Handler
	name string
	long *longname.Table
}

// Handle implements slog.Handler. In a text log, long names replace the short ones. Programs read other logs, so there
// each value stays, and a further key has the long names: "proc_long" for "proc".
func (h namingHandler) Handle(ctx context.Context, r slog.Record) error {
	named, out := false, slog.NewRecord(r.Time, r.Level, r.Message, r.PC)
	add := func(a slog.Attr) {
		long, differs := h.withLongNames(a.Value)
		switch {
		case !differs, r.Message == "configuration" && a.Key != "proc": // that line explains the short names
			out.AddAttrs(a)
		case isText(h.Handler):
			out.AddAttrs(slog.Attr{Key: a.Key, Value: long})
		default:
			out.AddAttrs(a, slog.Attr{Key: a.Key + "_long", Value: long})
		}
	}
	r.Attrs(func(a slog.Attr) bool {
		named = named || a.Key == "proc"
		add(a)
		return true
	})
	if !named {
		add(slog.String("proc", h.name))
	}
	return h.Handler.Handle(ctx, out)
}

// isText reports whether a handler writes text for people. The daemon's own log can change its format at a reload.
func isText(h slog.Handler) bool {
	if own, ok := h.(interface{ IsText() bool }); ok {
		return own.IsText()
	}
	_, ok := h.(*slog.TextHandler)
	return ok
}

// withLongNames replaces the short names in a text, or in a list of texts.
func (h namingHandler) withLongNames(value slog.Value) (long slog.Value, differs bool) {
	switch v := value.Any().(type) {
	case string:
		text := h.long.In(v)
		return slog.StringValue(text), text != v
	case []string:
		list := slices.Clone(v)
		for i := range list {
			list[i] = h.long.In(list[i])
		}
		return slog.AnyValue(list), !slices.Equal(list, v)
	}
	return value, false
}

// WithAttrs implements slog.Handler.
func (h namingHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	h.Handler = h.Handler.WithAttrs(attrs)
	return h
}

// WithGroup implements slog.Handler.
func (h namingHandler) WithGroup(name string) slog.Handler {
	h.Handler = h.Handler.WithGroup(name)
	return h
}
