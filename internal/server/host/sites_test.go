// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"

	"evensong/internal/server/config"
	"evensong/internal/server/host"
	"evensong/internal/server/setup"
)

// siteNames are the hosts that the files of testdata/sites name.
type siteNames map[string]string

func (n siteNames) LookupNetIP(_ context.Context, _, name string) (out []netip.Addr, err error) {
	for a := range strings.FieldsSeq(n[name]) {
		out = append(out, netip.MustParseAddr(a))
	}
	if out == nil {
		err = errors.New("no such host")
	}
	return out, err
}

// TestSites reads configuration files of typical sites like "evensong serve", and builds each of their daemons. Each
// row has the expected daemons, segments, values, and numbers of warnings and notices.
func TestSites(t *testing.T) {
	names := siteNames{"anna": "10.16.0.1", "berta": "10.16.0.2 fd00:16::2", "n1.ring.example": "10.17.0.1", "n1.ring6.example": "10.37.0.1 fd00:37::1"}
	const editor = "buero=10.%d.0.1:4803 lager=10.%d.0.2:4803 | broadcast 10.%d.0.255:4803 | EventLogFile=C:\\Ring\\ring.log | 0 0"
	want := map[string]string{
		"one-machine":          "localhost=127.0.0.1:4803 | unicast 4803 | | 0 0",
		"port":                 "alpha=10.11.0.1:3333 beta=10.11.0.2:3333 | broadcast 10.11.0.255:3333 | | 0 0",
		"default-port":         "a=10.12.0.1:4803 b=10.12.0.2:4803 | broadcast 10.12.0.255:4803 | | 0 0",
		"high-port":            "a=10.13.0.1:48030 b=10.13.0.2:48030 | broadcast 10.13.0.255:48030 | | 0 0",
		"two-interfaces":       "db1=10.14.0.1:4803{D:10.14.0.1,C:192.168.14.1,C:127.0.0.1} db2=10.14.0.2:4803{D:10.14.0.2,C:192.168.14.2,C:127.0.0.1} | broadcast 10.14.0.255:4803 | | 0 0",
		"interface-letters":    "gate=10.15.0.1:4803{DM:10.15.0.1,C:10.15.0.1,M:172.16.15.1} yard=10.15.0.2:4803{CDM:10.15.0.2} | broadcast 10.15.0.255:4803 | | 0 0",
		"host-names":           "anna=10.16.0.1:4803 berta=10.16.0.2:4803 | broadcast 10.16.0.255:4803 | | 0 0",
		"full-host-names":      "n1.ring.example=10.17.0.1:4803 n2.ring.example.net=10.17.0.2:4803 n3.ring.example=10.17.0.3:4803 | broadcast 10.17.0.255:4803 | | 0 0",
		"numbered-names":       "01=10.18.0.1:4803 02-west=10.18.0.2:4803 node_3=10.18.0.3:4803 4=10.18.0.4:4803 | broadcast 10.18.0.255:4803 | | 0 0",
		"long-names":           "ip-10-~~ntend=10.19.0.1:4803 ip-10-~~ntend=10.19.0.2:4803 | broadcast 10.19.0.255:4803 | | 0 1",
		"multicast":            "a=10.20.0.1:4803 b=10.20.1.2:4803 | multicast 239.20.0.1:4803 | | 0 0",
		"two-sites":            "b1=10.21.0.1:4803 b2=10.21.0.2:4803 r1=10.121.0.1:4803 r2=10.121.0.2:4803 | broadcast 10.21.0.255:4803 broadcast 10.121.0.255:4803 | wide | 0 0",
		"one-segment-each":     "a=10.22.1.1:4803 b=10.22.2.1:4803 c=10.22.3.1:4803 | unicast 4803 unicast 4803 unicast 4803 | | 0 0",
		"three-on-one-machine": "red=127.0.0.1:4811 green=127.0.0.1:4821 blue=127.0.0.1:4831 | unicast 4811 unicast 4821 unicast 4831 | | 0 0",
		"localhost-left-in":    "localhost=127.0.0.1:4803 shop=10.24.0.1:4803 store=10.24.0.2:4803 | broadcast 10.24.0.255:4803 | | 1 0",
		"zeros":                "a=10.25.0.8:4803 b=10.25.0.10:4803 | broadcast 10.25.0.255:4803 | | 0 1",
		"log":                  "a=10.26.0.1:4803 | unicast 4803 | EventLogFile=/var/log/ring_%h.log, EventPriority=INFO, DebugFlags=EXIT MEMBERSHIP PRINT, EventTimeStamp=[%a %d %b %Y %H:%M:%S] | 0 0",
		"log-everything": "a=10.27.0.1:4803 | unicast 4803 | EventLogFile=ring.log, DebugFlags=ACM CONFIGURATION DATA_LINK EXIT FLOW_CONTROL GROUPS MEMBERSHIP NETWORK PRINT PROTOCOL SECURITY SESSION SKIPLIST STATUS, " +
			"EventTimeStamp=yes, EventPreciseTimeStamp=true | 0 0",
		"users":          "a=10.28.0.1:4803 | unicast 4803 | DaemonUser=spread, DaemonGroup=spread, SocketPortReuse=auto, RuntimeDir=/var/run/spread | 0 0",
		"authentication": "a=10.29.0.1:4803 | unicast 4803 | AllowedAuthMethods=NULL, AccessControlPolicy=PERMIT | 0 0",
		"by-address":     "a=10.30.0.1:4803 | unicast 4803 | AllowedAuthMethods=NULL IP, RequiredAuthMethods=IP, AccessIPFile=spread.access_ip | 0 1",
		"timers": "a=10.31.0.1:4803 b=10.31.0.2:4803 | broadcast 10.31.0.255:4803 | TokenTimeout=2s, HurryTimeout=800ms, JoinTimeout=300ms, GatherTimeout=2s, FormTimeout=2s, LookupTimeout=20s, " +
			"AliveTimeout=300ms, SegTimeout=700ms, RepTimeout=900ms | 0 2",
		"windows-of-packets":  "a=10.32.0.1:4803 b=10.32.0.2:4803 | broadcast 10.32.0.255:4803 | Window=400, PersonalWindow=50, AcceleratedWindow=25, AcceleratedRing=true, MaxSessionMessages=5000, DangerousMonitor=true | 0 0",
		"old-directives":      "a=10.33.0.1:4803 | unicast 4803 | | 1 0",
		"comments-everywhere": "a=10.34.0.1:4803 b=10.34.0.2:4803 | broadcast 10.34.0.255:4803 | EventLogFile=/var/log/#1.log | 0 0",
		"given-twice":         "a=10.35.0.1:4803 | unicast 4803 | Window=200, EventLogFile=/tmp/first.log, DebugFlags=NONE | 2 0",
		"version-5": "10.36.0.1=10.36.0.1:4803 10.36.0.2=10.36.0.2:4803{D:10.36.0.2,C:10.36.0.2} west=10.36.0.3:4803 east=10.36.0.4:4803 | broadcast 10.36.0.255:4803 | " +
			"ActiveIPVersion=IPv4, TimerProfile=LAN | 0 1",
		"version-5-ipv6":        "n1.ring6.example=[fd00:37::1]:4803 fd00:37::2=[fd00:37::2]:4803 fd00:37::3=[fd00:37::3]:4803 | multicast [ff15::37]:4803 | ActiveIPVersion=IPv6, TimerProfile=WAN | 0 0",
		"crlf":                  strings.ReplaceAll(editor, "%d", "38"),
		"byte-order-mark":       strings.ReplaceAll(editor, "%d", "39"),
		"utf16":                 strings.ReplaceAll(editor, "%d", "40"),
		"code-page":             strings.ReplaceAll(editor, "%d", "41"),
		"no-last-line-end":      "a=10.42.0.1:4803 | unicast 4803 | DangerousMonitor=false, EventPriority=WARNING | 0 0",
		"segment-of-the-sample": "desk=10.43.0.1:4803 till=10.43.0.2:4803 | unicast 4803 | | 1 0",
		"two-names":             "localhost=127.0.0.1:4803 myhost=127.0.0.1:4803 | unicast 4803 | | 1 0",
	}
	t.Chdir("../config/testdata/sites")
	files, err := filepath.Glob("*.conf")
	if err != nil || len(files) != len(want) || len(files) < 30 {
		t.Fatalf("%d files, %d meanings, %v", len(files), len(want), err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(file, ".conf"), func(t *testing.T) {
			none := func(string) (string, bool) { return "", false }
			c, err := config.Read(file, nil, none, nil)
			if err == nil {
				c, err = config.Resolve(t.Context(), c, names)
			}
			if err != nil {
				t.Fatal(err)
			}
			if got := meaning(&c); got != want[strings.TrimSuffix(file, ".conf")] {
				t.Errorf("\ngot  %s\nwant %s\n%v", got, want[strings.TrimSuffix(file, ".conf")], c.Warnings)
			}
			for _, name := range c.Names() {
				self, err := config.Identify(&c, name, nil)
				if err != nil {
					t.Fatal(err)
				}
				_, build, err := setup.Assemble(&c, self.Index, slog.New(slog.DiscardHandler))
				if err != nil {
					t.Fatalf("%s: %v", name, err)
				}
				boot := host.Boot{Addr: c.Daemons[self.Index].Addr, Incarnation: 1, Rand: rand.New(rand.NewPCG(1, 1))}
				if _, err := build(boot); err != nil {
					t.Errorf("%s does not start: %v", name, err)
				}
			}
		})
	}
}

// meaning is a configuration in one line: daemons, segments, values, numbers of warnings and notices.
func meaning(c *config.Config) string {
	r := config.NewReport(c, nil)
	var daemons, segments, values []string
	for _, d := range r.Daemons {
		if first, rest, ok := strings.Cut(d.Name, "~"); ok {
			d.Name = first + "~~" + rest[strings.Index(rest, "~")+1:] // without the hash between
		}
		s := d.Name + "=" + d.Address
		var in []string
		for _, i := range d.Interfaces {
			letters := ""
			if i.Client {
				letters += "C"
			}
			if i.DaemonTraffic {
				letters += "D"
			}
			if i.Monitor {
				letters += "M"
			}
			in = append(in, letters+":"+i.Address)
		}
		if in != nil {
			s += "{" + strings.Join(in, ",") + "}"
		}
		daemons = append(daemons, s)
	}
	for _, s := range r.Segments {
		where := fmt.Sprint(s.Port)
		if s.Address != "" {
			where = netip.AddrPortFrom(netip.MustParseAddr(s.Address), s.Port).String()
		}
		segments = append(segments, s.Kind.String()+" "+where)
	}
	if c.Wide {
		values = append(values, "wide")
	}
	for _, v := range r.Values {
		if v.Value != "" && (v.Origin.Kind != config.Derived || v.Key != "AcceleratedRing") {
			values = append(values, v.Key+"="+v.Value)
		}
	}
	warnings, notices := 0, 0
	for _, w := range c.Warnings {
		if w.Severity == config.Warning {
			warnings++
		} else {
			notices++
		}
	}
	return strings.TrimSpace(strings.Join(daemons, " ")+" | "+strings.Join(segments, " ")+" | "+strings.Join(values, ", ")) + fmt.Sprintf(" | %d %d", warnings, notices)
}
