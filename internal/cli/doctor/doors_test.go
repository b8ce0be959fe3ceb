// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"strings"
	"testing"
	"time"

	"evensong/internal/admin/api"
)

func TestDoors(t *testing.T) {
	for _, x := range []struct {
		data api.DataState
		want string
	}{
		{api.DataState{Guarded: true}, "a: loopback; a: no key; "},
		{api.DataState{Guarded: true, AuthEnabled: true}, "a: no key; "},
	} {
		s := &api.Status{Data: x.data}
		s.Host.EtcdDoors = []api.Door{{Text: "loopback"}, {Text: "no key", PassesRoles: true}}
		var got strings.Builder
		for _, f := range JudgeHosts([]Daemon{{Name: "a", status: s}}, time.Now(), Text) {
			got.WriteString(f.Daemon + ": " + f.Text[:min(len(f.Text), 8)] + "; ")
		}
		if got.String() != x.want {
			t.Errorf("%+v: got %q, want %q", x.data, &got, x.want)
		}
	}
}
