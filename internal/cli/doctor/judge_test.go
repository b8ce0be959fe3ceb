// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"strings"
	"testing"

	"evensong/internal/admin/api"
	"evensong/internal/admin/ping"
)

// path is a path without faults, with a change.
func path(to string, change func(p *ping.Path)) ping.Path {
	p := ping.Path{To: to, Address: "10.0.0." + to[1:] + ":4803", Sent: 100, Answered: 100, Heard: true, Delay: 0.001, Name: to}
	p.Out, p.Back, p.MTU, p.Device = 1500, 1500, 1500, "e0"
	if change != nil {
		change(&p)
	}
	return p
}

// silent changes a path to one without answers, and then again.
func silent(change func(p *ping.Path)) func(*ping.Path) {
	return func(p *ping.Path) {
		*p = ping.Path{To: p.To, Address: p.Address, Sent: 100}
		if change != nil {
			change(p)
		}
	}
}

func TestJudge(t *testing.T) {
	heard := silent(func(p *ping.Path) { p.Heard = true })
	ignored := func(why string) func(*ping.Path) { return silent(func(p *ping.Path) { p.Ignored = why }) }
	fault := func(text string) func(*ping.Path) { return silent(func(p *ping.Path) { p.Fault = text }) }
	for _, c := range []struct {
		name     string
		to, back func(*ping.Path) // path from d1 to d2, and from d2 to d1
		alone    bool             // d2 has measured nothing
		witness  bool             // d3 has an answer of d2
		file     string           // how the file of d2 differs
		want     string           // verdict, text and next of the line from d1 to d2 contain these
	}{
		{name: "fine", want: "ok"},
		{name: "old release", to: silent(func(p *ping.Path) { p.Older = true }), alone: true, want: "failure|runs on d2, and is refused by d1|help upgrade"},
		{name: "silence", to: silent(nil), alone: true, want: "failure|no answer from d2 to d1|on the host of d2, run: evensong doctor"},
		{name: "stopped", to: fault("refused"), alone: true, want: "failure|rejects UDP port 4803|evensong serve"},
		{name: "off", to: fault("unreachable"), alone: true, want: "failure|no way from d1 to d2|ping -c 3 10.0.0.2"},
		{name: "blocked on the way out", to: fault("forbidden"), back: silent(nil), want: "failure|a firewall on the host of d1|on the host of d1|allow out proto udp to any port 4803"},
		{name: "only this port is blocked", to: fault("port"), alone: true, want: "failure|datagrams of d2 do not arrive at d1|on the host of d1|run on the host of d2: evensong doctor"},
		{name: "other key", to: ignored("key"), alone: true, want: "failure|different cluster keys|monitor reload"},
		{name: "key there", to: ignored("sealed"), alone: true, want: "failure|d2 has a cluster key, but d1 has none|to the host of d1"},
		{name: "key here", to: ignored("unsealed"), alone: true, want: "failure|d1 has a cluster key, but d2 has none|to the host of d2"},
		{name: "other file", to: heard, alone: true, file: "only it lists d9", want: "failure|the file of d2 differs: only it lists d9|copy the right file"},
		{name: "blocked there, as d1 knows it", to: heard, alone: true,
			want: "failure|datagrams of d1 do not arrive at d2|on the host of d2|from 10.0.0.1 to any port 4803"},
		{name: "blocked here, as d3 knows it", to: silent(nil), alone: true, witness: true,
			want: "failure|datagrams of d2 do not arrive at d1|on the host of d1|from 10.0.0.2 to any port 4803"},
		{name: "blocked there", to: heard, back: silent(nil),
			want: "failure|datagrams of d1 do not arrive at d2|on the host of d2|from 10.0.0.1 to any port 4803"},
		{name: "blocked here", to: silent(nil), back: heard,
			want: "failure|datagrams of d2 do not arrive at d1|on the host of d1|from 10.0.0.2 to any port 4803"},
		{name: "other cluster", to: func(p *ping.Path) { p.OtherCluster = true }, want: "failure|another cluster|--cluster"},
		{name: "other daemon", to: func(p *ping.Path) { p.Name = "d3" }, want: `failure|"d3" answers|--name d2`},
		{name: "small packets", to: func(p *ping.Path) { p.Out = 1400 }, want: "warning|1400 bytes|on the host of d1: ip link set dev e0 mtu 1400"},
		{name: "small MTU there", to: func(p *ping.Path) { p.Out = 1400 }, back: func(p *ping.Path) { p.MTU = 1460 }, want: "warning|1400 bytes|on the host of d2, where the MTU is 1460: ip link set dev e0 mtu 1500"},
		{name: "small MTU on both hosts", to: func(p *ping.Path) { p.Out, p.MTU = 1400, 1460 }, want: "ok"},
		{name: "no multicast", to: func(p *ping.Path) { p.Group, p.GroupSent = "225.0.0.1:4803", 9 }, want: "warning|225.0.0.1:4803 do not arrive at d2|to 225.0.0.1 port 4803"},
		{name: "its file lacks this daemon", to: silent(nil), back: func(p *ping.Path) { p.To = "d7" }, want: "failure|the file of d2 does not list d1|copy the right file"},
		{name: "sizes unknown", to: func(p *ping.Path) { p.Out = 0 }, want: "ok"},
		{name: "loss", to: func(p *ping.Path) { p.Answered = 98 }, want: "warning|pings between d1 and d2 get lost|ip -s link"},
		{name: "one ping", to: func(p *ping.Path) { p.Answered = 99 }, want: "ok"},
		{name: "loss, also of long packets", to: func(p *ping.Path) { p.Answered, p.Out = 80, 1400 }, want: "warning|pings between"},
		{name: "clocks", to: func(p *ping.Path) { p.Ahead = -90 }, want: "warning|1m30s|set-ntp"},
		{name: "slow path, clocks unknown", to: func(p *ping.Path) { p.Delay, p.Ahead = 1, 1.4 }, want: "ok"},
	} {
		ds := []Daemon{{Name: "d1", address: "10.0.0.1:4803", Paths: []ping.Path{path("d2", c.to)}}, {Name: "d2", Error: "missing"}}
		if c.file != "" {
			ds[0].status = &api.Status{Missing: []api.Member{{Name: "d2", Differs: []string{c.file}}}}
		}
		if !c.alone {
			ds[1] = Daemon{Name: "d2", Paths: []ping.Path{path("d1", c.back)}}
		}
		if c.witness {
			ds = append(ds, Daemon{Name: "d3", Paths: []ping.Path{path("d2", nil)}})
		}
		l := Judge(ds)[0]
		all := l.Verdict + "|" + l.Text + "|" + l.Next
		for part := range strings.SplitSeq(c.want, "|") {
			if !strings.Contains(all, part) {
				t.Errorf("%s: no %q in %q", c.name, part, all)
			}
		}
	}
	one := Judge([]Daemon{{Name: "d1", Paths: []ping.Path{path("d2", func(p *ping.Path) { p.Back = 1280 })}}})
	if len(one) != 2 || one[0].Verdict != OK || one[1].From != "d2" || one[1].Verdict != Warning || one[1].Bytes != 1280 {
		t.Errorf("both directions from the results of one daemon: %+v", one)
	}
}

// Late or lost answers explain why long packets seem lost, so the MTU gets no blame.
func TestNoMTUAdviceUnderLoad(t *testing.T) {
	for name, change := range map[string]func(ds []Daemon){
		"late answers":     func(ds []Daemon) { ds[0].Paths[0].Late = true },
		"one lost ping":    func(ds []Daemon) { ds[0].Paths[0].Answered-- },
		"starved sender":   func(ds []Daemon) { ds[0].status.Host.Starved = true },
		"starved receiver": func(ds []Daemon) { ds[1].status.Host.Starved = true },
		"longer timers":    func(ds []Daemon) { ds[1].status.Host.Slowdown = 2 },
	} {
		p := path("d2", func(p *ping.Path) { p.MTU, p.Back = 65535, 1400 })
		ds := []Daemon{{Name: "d1", Paths: []ping.Path{p}, status: &api.Status{}}, {Name: "d2", status: &api.Status{}}}
		change(ds)
		for _, l := range Judge(ds) {
			if l.Verdict != Unknown || l.Bytes != 0 || strings.Contains(l.Next, "mtu") {
				t.Errorf("%s: %+v", name, l)
			}
		}
	}
}

// A daemon answers no pings of an unlisted one, which must not blame the network.
func TestRefusedDaemon(t *testing.T) {
	for _, to := range []string{"d2", "10.0.0.2:4803"} {
		d := Daemon{Name: "d1", Paths: []ping.Path{path("d2", silent(func(p *ping.Path) { p.To = to }))},
			status: &api.Status{RefusedBy: []api.Stranger{{Name: "d2", Address: "10.0.0.2:4803"}}}}
		l := Judge([]Daemon{d})[0]
		if l.Verdict != Failure || !strings.Contains(l.Text, to+" does not list it") || !strings.Contains(l.Next, "--peer") {
			t.Errorf("%s: %+v", to, l)
		}
	}
}

// The status can show that a silent daemon runs. The table cannot show in which direction its link is cut.
func TestSilentDaemonThatRuns(t *testing.T) {
	d := Daemon{Name: "d1", Paths: []ping.Path{path("d2", silent(nil))},
		status: &api.Status{Missing: []api.Member{{Name: "d2", Running: true}}}}
	var out strings.Builder
	err := Write(&out, []Daemon{d}, Text)
	got := out.String()
	if err == nil || strings.Contains(got, "is stopped") || !strings.Contains(got, "known to run: d2") ||
		!strings.Contains(got, "its answer") {
		t.Errorf("%v:\n%s", err, got)
	}
}
