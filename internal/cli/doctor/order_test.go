// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"evensong/internal/admin/api"
)

// ringOnLine is onLine for daemons that form one ring, with the given status at the first of them.
func ringOnLine(s api.Status, places ...float64) []Daemon {
	daemons := onLine(places...)
	for _, d := range daemons {
		s.Members = append(s.Members, api.Member{Name: d.Name})
	}
	daemons[0].status = &s
	return daemons
}

func TestRingOrder(t *testing.T) {
	file := api.Status{}
	for name, row := range map[string]struct {
		daemons []Daemon
		want    string // empty: no finding
	}{
		"alone":                        {ringOnLine(file, 0), ""},
		"one zone":                     {ringOnLine(file, 0, 0.3, 0.01, 0.31), ""},
		"zone by zone":                 {ringOnLine(file, 0, 0.1, 2, 2.1), ""},
		"first and last are neighbors": {ringOnLine(file, 0, 2, 2.1, 0.1), ""},
		"small gain":                   {ringOnLine(file, 0, 2, 0.1, 2.1, 80), ""},
		"unmeasured paths":             {ringOnLine(file, 0, 2, 0.1, 2.1)[:1], ""},
		"late member":                  {ringOnLine(api.Status{Late: []string{"b"}}, 0, 2, 0.1, 2.1), ""},
		"zones alternate":              {ringOnLine(file, 0, 2, 0.1, 2.1), "4ms in a rotation|2.1ms|a c b d|in the file"},
		"zones in regions":             {ringOnLine(file, 0, 60, 2, 62, 0.1, 60.1), "a e c b f d"},
		"flags":                        {ringOnLine(api.Status{RingByName: true}, 0, 2, 0.1, 2.1), "--name"},
		"embedded":                     {ringOnLine(api.Status{Embedded: true}, 0, 2, 0.1, 2.1), "Config.Name"},
	} {
		got := ""
		for _, f := range JudgeHosts(row.daemons, time.Now(), Text) {
			if strings.Contains(f.Text, "crosses") {
				got = fmt.Sprint(f)
			}
		}
		for part := range strings.SplitSeq(row.want, "|") {
			if (got == "") != (part == "") || !strings.Contains(got, part) {
				t.Errorf("%s: got %q, want %q", name, got, part)
			}
		}
	}
}
