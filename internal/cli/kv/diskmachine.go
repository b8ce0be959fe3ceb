// SPDX-License-Identifier: Apache-2.0

package kv

import (
	"bytes"
	"fmt"
	"text/tabwriter"

	"evensong/internal/proto/disklog"
	"evensong/internal/shared/termsafe"
)

// stores prints the members of a disk machine.
func (o Output) stores(m *disklog.Overview) error {
	var b bytes.Buffer
	tw := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	_, _ = fmt.Fprintln(tw, "STORE\tINDEX\tSYNCED\tLAG\tSTATE") // to memory
	for _, s := range m.Stores {
		_, _ = fmt.Fprintf(tw, "%s\t%d\t%d\t%d\t%s\n", termsafe.Name(s.Name), s.Index, s.Synced, s.Lag, s.Condition())
	}
	for _, name := range m.Absent {
		_, _ = fmt.Fprintf(tw, "%s\t-\t-\t-\tabsent\n", termsafe.Name(name))
	}
	_ = tw.Flush()
	if text := m.Membership(); text != "" && o.Terminal { // scripts rely on the table
		fmt.Fprintln(&b, text)
	}
	for _, f := range m.Findings {
		fmt.Fprintf(&b, "%s; %s\n", f.Text, f.Next)
	}
	_, err := o.Write(b.Bytes())
	return err
}
