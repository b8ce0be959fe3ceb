// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"evensong/internal/admin"
	"evensong/internal/admin/api"
	"evensong/internal/cli"
	"evensong/internal/server/config"
	"evensong/internal/shared/amount"
)

// Members prints the configuration, and the daemons of the file that are not in it.
func Members(ctx context.Context, r Reach, o Output, w io.Writer) error {
	return atOnce(w, func(w *strings.Builder) error { return members(ctx, r, o, w) })
}

func members(ctx context.Context, r Reach, o Output, w *strings.Builder) error {
	t, err := r.One(ctx, true)
	if err != nil {
		return err
	}
	ctx, cancel := r.Limit(ctx)
	defer cancel()
	m, err := t.Client.Members(ctx)
	if err != nil {
		return exit(err)
	}
	r.addSockets(ctx, t, m)
	if o.JSON {
		asked := ""
		for _, x := range m.Members {
			if x.Me {
				asked = x.Name
			}
		}
		return cli.WriteJSON(w, struct {
			Daemon string `json:"daemon"` // that has answered
			api.Members
		}{asked, m})
	}
	tw := newTable(w)
	fmt.Fprintln(tw, "DAEMON\tSEGMENT\tADDRESS\tADMIN\tNOTE")
	line := func(x *api.Member, note string) {
		if slices.Contains(m.NonVoters, x.Name) {
			note = strings.TrimPrefix(note+", non-voter", ", ")
		}
		segment := "-"
		if x.Segment > 0 {
			segment = fmt.Sprint(x.Segment)
		}
		fmt.Fprintf(tw, "%s\t%s\t%s\t%s\t%s\n", x.Name, segment, cmp.Or(x.Address, "-"), cmp.Or(x.Admin, "-"), note)
	}
	for _, x := range m.Members {
		var notes []string
		if x.Leader {
			notes = append(notes, "representative")
		}
		if x.Me {
			notes = append(notes, "asked")
		}
		line(&x, strings.Join(append(notes, memberNotes(&x)...), ", "))
	}
	for _, x := range m.Missing {
		if slices.ContainsFunc(m.TooOld, func(d api.TooOld) bool { return d.Name == x.Name }) {
			continue
		}
		line(&x, strings.Join(append([]string{"missing"}, memberNotes(&x)...), ", "))
	}
	for _, x := range m.Others {
		line(&x, strings.Join(append([]string{"not in the file"}, memberNotes(&x)...), ", "))
	}
	for _, x := range m.TooOld {
		line(&api.Member{Name: x.Name, Address: x.Address}, "refused: a release before 0.8.0 (evensong help upgrade)")
	}
	for _, x := range m.Departed {
		line(&x, "departed")
	}
	_ = tw.Flush() // to memory
	if text := primaryText(m.Primary, m.PrimaryReason); text != "" {
		fmt.Fprintf(w, "primary: %s\n", text)
	}
	view := &api.Status{Name: "this daemon", Members: m.Members, Missing: m.Missing, Others: m.Others}
	for _, f := range api.FileFindings(view) {
		fmt.Fprintln(w, "daemon", f)
	}
	return nil
}

// memberNotes returns short remarks about a daemon.
func memberNotes(x *api.Member) (notes []string) {
	if x.Foreign {
		notes = append(notes, "its configured address is not an address of its machine")
	}
	if x.KeptOut {
		notes = append(notes, "excluded")
	}
	if len(x.Differs) > 0 {
		notes = append(notes, "different configuration file")
	}
	return notes
}

// addSockets adds admin sockets on this host for daemons without a known admin address. It asks each socket for its
// daemon's identity, because a daemon on another host or of another cluster can have the same name and port.
func (r *Reach) addSockets(ctx context.Context, t Target, m api.Members) {
	sockets := admin.Sockets(r.dir())
	if strings.ContainsAny(t.At, `/\`) {
		if dir := filepath.Dir(strings.TrimPrefix(t.At, "unix:")); dir != filepath.Clean(r.dir()) {
			sockets = append(sockets, admin.Sockets(dir)...)
		}
	}
	cluster := ""
	for _, list := range [][]api.Member{m.Members, m.Missing} {
		for i := range list {
			x := &list[i]
			for _, s := range sockets {
				if x.Admin != "" || s.Name != config.ShortName(x.Name) {
					continue
				}
				if x.ID == "" && cluster == "" { // missing: only the cluster of its daemon can be compared
					asked, err := t.Client.Status(ctx)
					if err != nil {
						return
					}
					cluster = asked.Cluster
				}
				c := admin.NewClient(s.Path, admin.DialOptions{LongNames: r.LongNames})
				is, err := c.Status(ctx)
				c.Close()
				if err == nil && is.Name == x.Name && (is.ID == x.ID || x.ID == "" && is.Cluster == cluster && strings.HasSuffix(x.Address, fmt.Sprintf(":%d", s.Port))) {
					x.Admin = s.Path
				}
			}
		}
	}
}

// Groups prints all groups with their sizes, or the members of one.
func Groups(ctx context.Context, r Reach, o Output, name string, w io.Writer) error {
	return atOnce(w, func(w *strings.Builder) error { return groups(ctx, r, o, name, w) })
}

func groups(ctx context.Context, r Reach, o Output, name string, w *strings.Builder) error {
	t, err := r.One(ctx, true)
	if err != nil {
		return err
	}
	if name != "" {
		c, cancel := r.Limit(ctx)
		defer cancel()
		g, err := t.Client.Group(c, name)
		if err != nil {
			return exit(err)
		}
		if o.JSON {
			return cli.WriteJSON(w, g)
		}
		fmt.Fprintf(w, "group %s: %s, %d of them at this daemon, view %s\n", g.Name, amount.Of(g.Size, "member"), g.Here, g.View)
		for _, m := range g.Names {
			fmt.Fprintln(w, "  "+m)
		}
		if n := g.Size - len(g.Names); n > 0 {
			fmt.Fprintf(w, "  and %d more\n", n)
		}
		return nil
	}
	all := []api.GroupSummary{}
	after := ""
	for {
		c, cancel := r.Limit(ctx)
		p, err := t.Client.Groups(c, after, api.MaxPage)
		cancel()
		if err != nil {
			return exit(err)
		}
		all = append(all, p.Groups...)
		if after = p.Next; after == "" {
			break
		}
	}
	if o.JSON {
		return cli.WriteJSON(w, all)
	}
	tw := newTable(w)
	fmt.Fprintln(tw, "GROUP\tMEMBERS\tHERE")
	for _, g := range all {
		fmt.Fprintf(tw, "%s\t%d\t%d\n", g.Name, g.Members, g.Here)
	}
	return tw.Flush()
}

// Sessions prints the clients of a daemon.
func Sessions(ctx context.Context, r Reach, o Output, w io.Writer) error {
	return atOnce(w, func(w *strings.Builder) error { return sessions(ctx, r, o, w) })
}

func sessions(ctx context.Context, r Reach, o Output, w *strings.Builder) error {
	t, err := r.One(ctx, false)
	if err != nil {
		return err
	}
	all := []api.Session{}
	var after uint64
	for {
		c, cancel := r.Limit(ctx)
		p, err := t.Client.Sessions(c, after, api.MaxPage)
		cancel()
		if err != nil {
			return exit(err)
		}
		all = append(all, p.Sessions...)
		if after = p.Next; after == 0 {
			break
		}
	}
	if o.JSON {
		return cli.WriteJSON(w, all)
	}
	tw := newTable(w)
	fmt.Fprintln(tw, "ID\tNAME\tSTATE\tPROTOCOL\tFROM\tUP\tQUEUED\tMOST\tSTALLED\tDROPPED\tFOR TOKEN\tGROUPS\tNOTE")
	for _, s := range all {
		stalled, note := "-", ""
		if s.QueuedBytes > 0 {
			stalled = s.Stalled.String()
		}
		if s.Slow {
			note = "slow"
		}
		if e := s.Etcd; e != nil {
			note = fmt.Sprintf("calls %d, streams %d, refused %d", e.Calls, e.Streams, e.Refused)
		}
		if s.Waits {
			note = strings.TrimPrefix(note+", waits for the token", ", ")
		}
		fmt.Fprintf(tw, "%d\t%s\t%s\t%s\t%s\t%v\t%d\t%d\t%s\t%d\t%d\t%d\t%s\n",
			s.ID, cmp.Or(s.Name, s.Certificate, "-"), s.State, cmp.Or(protocolText(s.Dialect), "-"),
			cmp.Or(s.Peer, "socket"), s.Age,
			s.QueuedBytes, s.HighBytes, stalled, s.Dropped, s.WaitingBytes, s.InGroups, note)
	}
	return tw.Flush()
}

// protocolText is the usual name of a session's client protocol. Programs get the older names.
func protocolText(dialect string) string {
	return strings.NewReplacer("original ", "Spread ", "own ", "Evensong ").Replace(dialect)
}

// Names returns the daemons or groups for a completion: at most one page, and none without an answer.
func Names(ctx context.Context, r Reach, groups bool) []string {
	t, err := r.One(ctx, true)
	if err != nil {
		return nil
	}
	ctx, cancel := r.Limit(ctx)
	defer cancel()
	var names []string
	if groups {
		p, err := t.Client.Groups(ctx, "", api.MaxPage)
		if err != nil {
			return nil
		}
		for _, g := range p.Groups {
			names = append(names, g.Name)
		}
		return names
	}
	m, err := t.Client.Members(ctx)
	if err != nil {
		return nil
	}
	for _, x := range m.Members {
		names = append(names, x.Name)
	}
	return names
}

// Metrics prints the metrics of all daemons of the cluster, as Prometheus reads them. It fails if a daemon is missing.
func Metrics(ctx context.Context, r Reach, w io.Writer) error {
	t, err := r.One(ctx, true)
	if err != nil {
		return err
	}
	all, err := t.Client.All(ctx, "/metrics")
	if err != nil {
		return exit(err)
	}
	if err := admin.MergeMetrics(w, all); err != nil {
		return err
	}
	var errs []error
	for _, a := range all {
		if a.Error != nil {
			errs = append(errs, fmt.Errorf("daemon %s: %w", a.Name, a.Error))
		}
	}
	return errors.Join(errs...)
}
