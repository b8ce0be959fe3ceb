// SPDX-License-Identifier: Apache-2.0

package control

import (
	"maps"
	"testing"

	"evensong/internal/proto/disklog"
)

func TestTransferPorts(t *testing.T) {
	machine := func(addresses ...string) (m disklog.Overview) {
		for _, a := range addresses {
			m.Stores = append(m.Stores, disklog.StoreOverview{Address: a})
		}
		return m
	}
	got := transferPorts([]disklog.Overview{
		machine("a:7001", "b:7002", "", "7003", ":7004", "c:", "d:65536"),
		machine("e:7005", "f:7006"), // a has no store
		machine("a:9000", "g:9000"), // the program's own listener, on a host with the daemon's name
	}, "a", 7001)
	if want := map[string]uint16{"b": 7002}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
