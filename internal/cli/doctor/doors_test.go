// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"strings"
	"testing"
	"time"

	"evensong/internal/admin"
)

func TestDoors(t *testing.T) {
	older := []admin.Feature{{Name: "data-recovery", Lacking: []string{"b", "c"}}}
	for _, x := range []struct {
		data     admin.DataState
		features []admin.Feature
		want     string
	}{
		{admin.DataState{Rules: 2}, older, ""},
		{admin.DataState{Rules: 3, Guarded: true}, nil, "a: loopback; a: no key; "},
		{admin.DataState{Rules: 3, Guarded: true, AuthEnabled: true}, nil, "a: no key; "},
		{admin.DataState{Rules: 2, Guarded: true}, older, "a: loopback; a: no key; b, c: an older; all: with rul; "},
	} {
		s := &admin.Status{Data: x.data, Features: x.features}
		s.Host.EtcdDoors = []admin.Door{{Text: "loopback"}, {Text: "no key", PassesRoles: true}}
		var got strings.Builder
		for _, f := range JudgeHosts([]Daemon{{Name: "a", status: s}}, time.Now(), Text) {
			got.WriteString(f.Daemon + ": " + f.Text[:min(len(f.Text), 8)] + "; ")
		}
		if got.String() != x.want {
			t.Errorf("%+v: got %q, want %q", x.data, &got, x.want)
		}
	}
}
