// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"fmt"

	"evensong/internal/admin/api"
	"evensong/internal/proto/disklog"
)

// summaryMachines is how many disk machines a summary shows.
const summaryMachines = 3

// writeDiskMachines prints the lines about the first disk machines and their stores.
func writeDiskMachines(row rowFunc, d *api.DataState, most int) {
	machines := d.CurrentDiskMachines()
	machines = machines[:min(len(machines), most)]
	for i := range machines {
		o := &machines[i]
		row("disk machine", "%s", logText(o))
		if text := o.Membership(); text != "" {
			row("", "%s", text)
		}
		for _, s := range o.Stores {
			row("", "store %s", s.String())
		}
	}
	if len(machines) > 0 && len(machines) < d.DiskMachines.Total {
		row("disk machine", "and %d more: see evensong kv list", d.DiskMachines.Total-len(machines))
	}
}

func logText(o *disklog.Overview) string {
	text := fmt.Sprintf("%q in space %q: %s", o.Name, o.Space, o.State)
	if o.LogLimit > 0 {
		text += fmt.Sprintf("; log %.1f of %.1f MiB", float64(o.LogBytes)/(1<<20), float64(o.LogLimit)/(1<<20))
	}
	return text
}
