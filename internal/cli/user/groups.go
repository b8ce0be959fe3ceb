// SPDX-License-Identifier: Apache-2.0

package user

import (
	"context"
	"errors"
	"fmt"
	"io"
	"text/tabwriter"

	"evensong/client"
	"evensong/internal/cli"
	"evensong/internal/shared/amount"
	"evensong/internal/shared/termsafe"
)

// groupRecord is a group in JSON, with the field names of the admin plane.
type groupRecord struct {
	Name    string   `json:"name"`
	View    string   `json:"view"`
	Members int      `json:"members"`
	Names   []string `json:"names,omitempty"` // private names, in the record of a single group
}

// Groups prints the groups that this client may see, or the members of one. It always uses the Evensong protocol,
// because the Spread protocol has no such request.
func Groups(ctx context.Context, o cli.Options, group string, asJSON bool, w io.Writer) error {
	o.Address = cli.NativeAddress(o.Address)
	conn, err := o.Connect(ctx)
	if err != nil {
		return cli.Explain(err, o)
	}
	defer conn.Close()
	all := []groupRecord{}
	if group == "" {
		infos, err := conn.Groups(ctx)
		if err != nil {
			return cli.Explain(err, o)
		}
		for _, g := range infos {
			all = append(all, groupRecord{Name: g.Name, View: g.View.String(), Members: g.Members})
		}
	} else {
		v, err := conn.GroupView(ctx, group)
		if errors.Is(err, client.ErrNoGroup) {
			return fmt.Errorf("there is no group %q", group)
		}
		if err != nil {
			return cli.Explain(err, o)
		}
		all = append(all, groupRecord{group, v.View.String(), len(v.Members), v.Members})
	}
	if asJSON {
		if group != "" {
			return cli.WriteJSON(w, all[0])
		}
		return cli.WriteJSON(w, all)
	}
	if group != "" {
		g := all[0]
		fmt.Fprintf(w, "group %s: %s, view %s\n", termsafe.Name(g.Name), amount.Of(g.Members, "member"), g.View)
		for _, name := range g.Names {
			fmt.Fprintln(w, "  "+termsafe.Name(name))
		}
		return nil
	}
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, "GROUP\tMEMBERS")
	for _, g := range all {
		fmt.Fprintf(tw, "%s\t%d\n", termsafe.Name(g.Name), g.Members)
	}
	return tw.Flush()
}
