// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"strings"
	"testing"
	"time"

	"evensong/internal/admin/api"
)

func TestDoors(t *testing.T) {
	older := []api.Feature{{Name: "data-recovery", Lacking: []string{"b", "c"}}}
	for _, x := range []struct {
		data     api.DataState
		features []api.Feature
		want     string
	}{
		{api.DataState{Rules: 2}, older, ""},
		{api.DataState{Rules: 3, Guarded: true}, nil, "a: loopback; a: no key; "},
		{api.DataState{Rules: 3, Guarded: true, AuthEnabled: true}, nil, "a: no key; "},
		{api.DataState{Rules: 2, Guarded: true}, older, "a: loopback; a: no key; b, c: an older; all: with dat; "},
	} {
		s := &api.Status{Data: x.data, Features: x.features}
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
