// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"evensong/internal/admin/ping"
	"evensong/internal/proto/disklog"
)

// measurePaths measures the paths to the other daemons, including those that transfers of disk machines would take.
func (c *Control) measurePaths(ctx context.Context) ([]ping.Path, error) {
	port := c.host.Port()
	if port == nil {
		return c.host.MeasurePaths(ctx, nil)
	}
	s, err := c.Status(ctx)
	if err != nil {
		return nil, err
	}
	return c.host.MeasurePaths(ctx, transferPorts(s.Data.CurrentDiskMachines(), s.Name, port.Addr().Port()))
}

// transferPorts returns the TCP ports from which a store at the port of the daemon me may copy, by the names of their
// daemons. Such stores have the address DAEMON:PORT. Only its program knows how to dial another kind of address.
func transferPorts(machines []disklog.Overview, me string, myPort uint16) map[string]uint16 {
	own := me + ":" + strconv.Itoa(int(myPort))
	ports := map[string]uint16{}
	for _, m := range machines {
		if !slices.ContainsFunc(m.Stores, func(s disklog.StoreOverview) bool { return s.Address == own }) {
			continue
		}
		for _, s := range m.Stores {
			i := strings.LastIndexByte(s.Address, ':')
			port, err := strconv.ParseUint(s.Address[i+1:], 10, 16)
			if i > 0 && err == nil && s.Address[:i] != me {
				ports[s.Address[:i]] = uint16(port)
			}
		}
	}
	return ports
}
