// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"fmt"

	"evensong/internal/admin/api"
	"evensong/internal/proto/disklog"
)

// summaryMachines is how many disk machines a summary shows.
const summaryMachines = 3

// diskMachineRows returns the lines about the first disk machines, their stores and their problems.
func diskMachineRows(d *api.DataState, most int) (rows [][2]string) {
	machines := d.CurrentDiskMachines()
	machines = machines[:min(len(machines), most)]
	for i := range machines {
		o := &machines[i]
		rows = append(rows, [2]string{"disk machine", logText(o)})
		if text := o.Membership(); text != "" {
			rows = append(rows, [2]string{"", text})
		}
		for _, s := range o.Stores {
			rows = append(rows, [2]string{"", "store " + s.String()})
		}
		for _, f := range o.Findings {
			rows = append(rows, [2]string{"problem", f.Text}, [2]string{"", f.Next})
		}
	}
	if len(machines) > 0 && len(machines) < d.DiskMachines.Total {
		text := fmt.Sprintf("and %d more: see evensong kv list", d.DiskMachines.Total-len(machines))
		rows = append(rows, [2]string{"disk machine", text})
	}
	return rows
}

func logText(o *disklog.Overview) string {
	text := fmt.Sprintf("%q in space %q: %s", o.Name, o.Space, o.State)
	if o.LogLimit > 0 {
		text += fmt.Sprintf("; log %.1f of %.1f MiB", float64(o.LogBytes)/(1<<20), float64(o.LogLimit)/(1<<20))
	}
	return text
}
