// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/admin/ping"
	"evensong/internal/testing/testlong"
)

// The report about 128 daemons names a common cause once, and stays short.
func TestCommonCause(t *testing.T) {
	type measured struct {
		from, to int
		path     *ping.Path
		status   *api.Status // of from
	}
	rows := []struct {
		once, never string
		change      func(m measured)
	}{
		{"a path gets only 3 pings", "warning", func(measured) {}},
		{"packets of all daemons to the group address", "d100", func(m measured) {
			m.path.Group, m.path.GroupSent = "225.0.0.1:4803", 9
		}},
		{"pings between d7 and", "CPU", func(m measured) { // one lost ping on some paths of d7
			if (m.from == 7 || m.to == 7) && (m.from+m.to)%4 == 0 {
				m.path.Answered--
			}
		}},
		{"all 16256 paths are ok", "get lost", func(m measured) {
			if m.from == 7 && m.to == 8 {
				m.path.Answered--
			}
		}},
		{"rejects UDP port 4803", "d100", func(m measured) {
			if m.to >= 64 {
				silent(func(p *ping.Path) { p.Fault = "refused" })(m.path)
			}
		}},
		{"others: too little CPU time", "ip -s link", func(m measured) {
			m.status.Host.Starved, m.path.Answered = true, 1
		}},
		{"250ms is too short: 128 daemons need 1s", "d100", func(m measured) {
			m.status.Host.FixedTimers, m.status.Host.TokenTimeout = true, api.Duration(250*time.Millisecond)
		}},
		{"d0 1, d1 d2", "d100", func(m measured) { m.status.Version = fmt.Sprint(min(m.from+1, 2)) }},
	}
	for _, c := range testlong.Cases(t, 4, rows) {
		daemons := make([]Daemon, 128)
		for i := range daemons {
			d := Daemon{Name: fmt.Sprint("d", i), status: &api.Status{Members: make([]api.Member, len(daemons))}}
			for k := range daemons {
				if k != i {
					p := path(fmt.Sprint("d", k), func(p *ping.Path) { p.Sent, p.Answered = 3, 3 })
					c.change(measured{i, k, &p, d.status})
					d.Paths = append(d.Paths, p)
				}
			}
			if i >= 64 && d.Paths[100].Fault != "" { // it does not run
				d = Daemon{Name: d.Name, Error: "not connected"}
			}
			daemons[i] = d
		}
		var out strings.Builder
		_ = Write(&out, daemons, Summary) // the text has the findings
		if text := out.String(); strings.Count(text, c.once) != 1 || strings.Contains(text, c.never) || len(text) > 2500 {
			t.Errorf("want %q once, and no %q:\n%.3000s", c.once, c.never, text)
		}
	}
}

// A pipe and JSON get the name of each daemon. Only a summary shortens lists.
func TestOnlySummaryShortens(t *testing.T) {
	var names, stopped, versions []string
	for i := range 20 {
		names, versions = append(names, fmt.Sprintf("d%02d", i)), append(versions, fmt.Sprintf("d%02d %d", i, 1+i/19))
		stopped = append(stopped, fmt.Sprintf("x%d", 10+i))
	}
	all := strings.Join(names, ", ")
	refused := silent(func(p *ping.Path) { p.Fault = "refused" })
	for _, c := range []struct {
		want   string
		inJSON bool
		change func(i int, d *Daemon)
	}{
		{all, true, func(_ int, d *Daemon) { d.status.Host.Starved = true }},
		{"no measurement by " + all, false, func(_ int, d *Daemon) { d.Error = "timed out" }},
		{strings.Join(versions, ", "), true, func(i int, d *Daemon) { d.status.Version = fmt.Sprint(1 + i/19) }},
		{"file than " + all, true, func(_ int, d *Daemon) {
			d.status.Missing = []api.Member{{Name: "x", Differs: []string{"Port"}}}
		}},
		{"the host of " + strings.Join(stopped[:15], ", ") + " rejects", false, func(i int, d *Daemon) {
			if i == 19 {
				for _, to := range stopped[:15] {
					d.Paths = append(d.Paths, path(to, refused))
				}
			}
		}},
		{"the host of " + strings.Join(stopped, ", ") + " rejects", false, func(i int, d *Daemon) { // twenty pairs with one cause
			d.Paths = []ping.Path{path(stopped[i], refused)}
		}},
	} {
		var daemons []Daemon
		for i, name := range names {
			d := Daemon{Name: name, status: &api.Status{}}
			c.change(i, &d)
			daemons = append(daemons, d)
		}
		for format, want := range map[Format]bool{Text: true, Summary: false, JSON: c.inJSON} {
			var out strings.Builder
			_ = Write(&out, daemons, format) // the text has the findings
			if strings.Contains(out.String(), c.want) != want {
				t.Errorf("format %d has %q: want %v\n%.2000s", format, c.want, want, &out)
			}
		}
	}
}
