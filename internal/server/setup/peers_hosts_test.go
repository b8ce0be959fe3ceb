// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"maps"
	"testing"

	"evensong/internal/server/config"
)

func TestDaemonsAt(t *testing.T) {
	const long = "db3.shop.internal.example.com"
	f := finder{names: []*peerName{
		{host: "db1"}, {host: "db2.example"}, {host: long}, {host: "other", daemon: "db4"},
		{host: "db5.east"}, {host: "db5.west"}, {host: "service"},
	}}
	got := f.daemonsAt([]string{"db1", "db2", config.ShortName(long), "db4", "db5"})
	want := map[string]string{"db1": "db1", "db2.example": "db2", long: config.ShortName(long), "other": "db4"}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
