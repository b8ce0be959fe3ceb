// SPDX-License-Identifier: Apache-2.0

package config

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"evensong/internal/testing/testtext"
)

var rewrite = flag.Bool("update", false, "rewrite the golden files")

// TestGolden shows each file of testdata/files as "config show --all --origin" would. Operators read this output, so
// review changes of the golden files as text.
func TestGolden(t *testing.T) {
	files, err := filepath.Glob("testdata/files/*.conf")
	if err != nil || len(files) < 5 {
		t.Fatalf("sample files: %v, %v", files, err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			data := testtext.ReadFile(t, file)
			c, err := Parse(filepath.Base(file), data)
			var got bytes.Buffer
			if err := NewReport(&c, err).WriteText(&got, TextOptions{Origin: true}); err != nil {
				t.Fatal(err)
			}
			golden := strings.TrimSuffix(file, ".conf") + ".golden"
			if *rewrite {
				if err := os.WriteFile(golden, got.Bytes(), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			want := testtext.ReadFile(t, golden)
			if diff := cmp.Diff(string(bytes.ReplaceAll(want, []byte("\r\n"), []byte("\n"))), got.String()); diff != "" {
				t.Errorf("%s (-want +got):\n%s", golden, diff)
			}
		})
	}
}

// mustParse parses a file that has no errors.
func mustParse(t *testing.T, content string) Config {
	t.Helper()
	c, err := Parse("test.conf", []byte(content))
	if err != nil {
		t.Fatalf("Parse(%q):\n%v", content, err)
	}
	return c
}

func TestSegmentsAndDaemons(t *testing.T) {
	c := mustParse(t, `
Spread_Segment 10.0.0.255:4900 {
  a 10.0.0.1
  b 10.0.0.2 { C D 10.0.0.2 10.5.0.2 }
}
Spread_Segment [ff02::7] { c [fd00::3]:4803
 d e.example.com }
Spread_Segment 10.1.0.1:5000 { f }`)
	addr := netip.MustParseAddr
	want := []Daemon{
		{Name: "a", Addr: netip.AddrPortFrom(addr("10.0.0.1"), 4900)},
		{Name: "b", Addr: netip.AddrPortFrom(addr("10.0.0.2"), 4900), Interfaces: []Interface{
			{Addr: addr("10.0.0.2"), Client: true, DaemonTraffic: true},
			{Addr: addr("10.5.0.2"), Client: true, DaemonTraffic: true, Monitor: true},
		}},
		{Name: "c", Addr: netip.AddrPortFrom(addr("fd00::3"), 4803), Segment: 1},
		{Name: "d", Host: "e.example.com", Addr: netip.AddrPortFrom(netip.Addr{}, 4803), Segment: 1},
		{Name: "f", Host: "f", Addr: netip.AddrPortFrom(netip.Addr{}, 5000), Segment: 2},
	}
	equal := cmp.Comparer(func(a, b netip.Addr) bool { return a == b })
	equalPort := cmp.Comparer(func(a, b netip.AddrPort) bool { return a == b })
	if diff := cmp.Diff(want, c.Daemons, equal, equalPort); diff != "" {
		t.Errorf("daemons (-want +got):\n%s", diff)
	}
	wantSegments := []Segment{
		{netip.AddrPortFrom(addr("10.0.0.255"), 4900), Broadcast, []int{0, 1}},
		{netip.AddrPortFrom(addr("ff02::7"), 4803), Multicast, []int{2, 3}},
		{netip.AddrPortFrom(addr("10.1.0.1"), 5000), Unicast, []int{4}},
	}
	if diff := cmp.Diff(wantSegments, c.Segments, equal, equalPort); diff != "" {
		t.Errorf("segments (-want +got):\n%s", diff)
	}
	if c.Resolved() || !c.Ranked || c.Rank(2) != 2 || c.Index("f") != 4 {
		t.Errorf("resolved %v, ranked %v, rank of c %d, index of f %d", c.Resolved(), c.Ranked, c.Rank(2), c.Index("f"))
	}
}

// TestVersion5: what files for version 5 of Spread hold.
func TestVersion5(t *testing.T) {
	for _, row := range []struct{ file, want string }{
		{"10.0.0.255 { 10.0.0.1\n10.0.0.2 { C D 10.0.0.2 }\n a 10.0.0.3 }", "10.0.0.1=10.0.0.1:4803 10.0.0.2=10.0.0.2:4803 a=10.0.0.3:4803 broadcast 10.0.0.255:4803"},
		{"10.0.0.255 { 10.0.0.1 10.0.0.2 }", "10.0.0.1=10.0.0.1:4803 10.0.0.2=10.0.0.2:4803 broadcast 10.0.0.255:4803"},
		{"unicast { fd00::1; [fd00::2]; [fd00::3]:4803 }", "fd00::1=[fd00::1]:4803 fd00::2=[fd00::2]:4803 fd00::3=[fd00::3]:4803 unicast invalid AddrPort"},
		{"unicast { fd00:1111:2222:3333:4444::1\n fd00:1111:2222:3333:4444::2 }",
			"fd00:1111:2222:3333=[fd00:1111:2222:3333:4444::1]:4803 fd00:1~vlav4v~44::2=[fd00:1111:2222:3333:4444::2]:4803 unicast invalid AddrPort"},
		{"10.0.0.255 { a 10.0.0.1; b 10.0.0.2;c 10.0.0.3 ; }", "a=10.0.0.1:4803 b=10.0.0.2:4803 c=10.0.0.3:4803 broadcast 10.0.0.255:4803"},
		{"10.0.0.255 { a; b.example.net;c }", "a=a b.example.net=b.example.net c=c broadcast 10.0.0.255:4803"},
		{"10.0.0.255:4900 [ff02::1]:4900 { a 10.0.0.1\n b 10.0.0.2 }", "a=10.0.0.1:4900 b=10.0.0.2:4900 broadcast 10.0.0.255:4900"},
		{"10.0.0.255:4900 [ff02::1]:4900 { a fd00::1\n b fd00::2 }", "a=[fd00::1]:4900 b=[fd00::2]:4900 multicast [ff02::1]:4900"},
		{"10.0.0.255, [ff02::1];239.1.1.1 { a\n b }", "a=a b=b broadcast 10.0.0.255:4803"},
		{"10.0.0.255 { a\u00a010.0.0.1\u00a0\n b 10.0.0.2 }", "a=10.0.0.1:4803 b=10.0.0.2:4803 broadcast 10.0.0.255:4803"},
		{"10.0.0.255, [ff02::1] { a\n b } ActiveIPVersion = IPv6", "a=a b=b multicast [ff02::1]:4803"},
	} {
		c, err := Parse("f", []byte("Spread_Segment "+row.file))
		if err != nil || len(c.Segments) != 1 {
			t.Errorf("%s: %v", row.file, err)
			continue
		}
		got := ""
		for _, d := range c.Daemons {
			where := d.Host
			if where == "" {
				where = d.Addr.String()
			}
			got += d.Name + "=" + where + " "
		}
		if got += c.Segments[0].Kind.String() + " " + c.Segments[0].Addr.String(); got != row.want {
			t.Errorf("%s:\ngot  %s\nwant %s", row.file, got, row.want)
		}
	}
	for _, row := range []struct {
		line, host string
		profile    Profile
	}{
		{"", "10.0.0.8", ProfileAuto},
		{"ActiveIPVersion = IPv4\nWideAreaNetwork = Yes", "10.0.0.8", ProfileWAN},
		{"ActiveIPVersion = IPv6\nWideAreaNetwork = no", "fd00::8", ProfileLAN},
	} {
		c, err := Resolve(t.Context(), mustParse(t, "Spread_Segment unicast { a\n b }\n"+row.line), hosts{"a": "fd00::8 10.0.0.8", "b": "10.0.0.9"})
		if err != nil || c.Daemons[0].Addr.Addr().String() != row.host || c.Timers.Profile != row.profile {
			t.Errorf("%q: %v, %v, profile %v", row.line, err, c.Daemons[0].Addr, c.Timers.Profile)
		}
		if missing := strings.Contains(fmt.Sprint(c.Warnings), `host "b" of daemon "b": the host has no IPv6 address, as ActiveIPVersion requires`); missing != (row.host == "fd00::8") {
			t.Errorf("%q: warnings %v", row.line, c.Warnings)
		}
	}
}

func TestSegmentKinds(t *testing.T) {
	two := " { a 10.0.0.1\n b 10.0.0.2 }"
	for _, row := range []struct {
		file string
		want SegmentKind
	}{
		{"224.0.0.9" + two, Multicast},
		{"239.255.255.255:7000" + two, Multicast},
		{"10.0.0.255" + two, Broadcast},
		{"255.255.255.255" + two, Broadcast},
		{"10.0.0.63" + two, Broadcast}, // of a smaller subnet
		{"10.0.0.1" + two, Unicast},    // the address of a daemon cannot be one of a subnet
		{"0.0.0.0:4803" + two, Unicast},
		{"unicast" + two, Unicast},
		{"unicast:4810" + two, Unicast},
		{"224.0.0.9 { a 10.0.0.1 }", Unicast}, // the segment has no other daemon
		{"[ff02::1]:4803 { a fd00::1\nb fd00::2 }", Multicast},
		{"fd00::ffff { a fd00::1\nb fd00::2 }", Unicast},
		{"127.0.0.255 { a 127.0.0.1\nb 127.0.0.2 }", Broadcast},
		{"127.0.0.255" + two, Unicast}, // it reaches none of them
		{"[ff02::1]" + two, Unicast},
		{"10.0.0.255 { a 10.0.0.1\nb 10.0.0.2\nc fd00::3 }", Broadcast}, // for two of them
	} {
		c, err := Parse("f", []byte("Spread_Segment "+row.file))
		if err != nil || len(c.Segments) != 1 || c.Segments[0].Kind != row.want {
			t.Errorf("%s: got %v, %v; want kind %v", row.file, c.Segments, err, row.want)
		}
	}
}

// TestOneMistake checks that each mistake is one error at the right place that says the right thing.
func TestOneMistake(t *testing.T) {
	const seg = "Spread_Segment 10.0.0.255 { a 10.0.0.1\n b 10.0.0.2 }\n" // lines 1 and 2
	for _, row := range []struct{ file, place, text string }{
		{seg + "Window = 5 // it's {more}", "3:12", "comments begin with #"},
		{seg + "window = 5", "3:1", "did you mean Window?"},
		{seg + "Widnow = 5", "3:1", "did you mean Window?"},
		{seg + "  EventLogfile = /x", "3:3", "did you mean EventLogFile?"},
		{seg + "Segment 10.0.0.255 { c 10.0.0.9 }", "3:1", "Spread_Segment"},
		{seg + "Segment 10.0.0.255\n{ c 10.0.0.9 }", "3:1", "Spread_Segment"},
		{seg + "Xyzzy = { a b }", "3:1", "evensong help configuration"},
		{seg + "Xyzzy = a b c", "3:1", "evensong help configuration"},
		{seg + "Window = = 5", "3:1", "has no value"},
		{seg + "DebugFlags = { PRINT { EXIT } }", "3:22", "close the list with }"},
		{seg + "{ c 10.0.0.9 }", "3:1", "write braces only after"},
		{seg + "Window = 1234567", "3:10", "out of range"},
		{seg + "Window = 0", "3:10", "1 to 999999"},
		{seg + "DataLimit = 300KiB", "3:13", "out of range"},
		{seg + "DataLimit = much", "3:13", "not a number of bytes"},
		{seg + "Window = 0x10", "3:10", "not a number"},
		{seg + "Window = +7", "3:10", "not a number"},
		{seg + `Window = ""`, "3:10", "not a number"},
		{seg + "Window = { 5 }", "3:10", "takes one value"},
		{seg + "TokenTimeout = 5 sec", "3:18", "write a time such as 500ms"},
		{seg + "Window = !", "3:10", "takes one value"},
		{seg + "Window =\nPersonalWindow = 3", "3:1", "has no value"},
		{seg + "Window\nPersonalWindow = 3", "3:1", "has no value"},
		{seg + "Window 5\nPersonalWindow = 3", "3:8", "= is missing"},
		{seg + "Window = 5 6\nPersonalWindow = 3", "3:12", `unexpected "6" after the value of Window; Window takes one value: write Window = 5`},
		{seg + "EventLogFile = my log", "3:19", `quote a value of several words: write EventLogFile = "my log"`},
		{seg + "AllowedAuthMethods = NULL, PWORD", "3:28", `write AllowedAuthMethods = "NULL PWORD"`},
		{seg + "AllowedAuthMethods = PWORD\nRequiredAuthMethods = IP, NULL", "4:27",
			`write RequiredAuthMethods = "IP NULL"`},
		{seg + `AllowedAuthMethods = "NULL,PWORD"`, "3:22", `separate methods with spaces: "NULL PWORD"`},
		{seg + "DebugFlags = PRINT, EXIT", "3:21", "write DebugFlags = { PRINT EXIT }"},
		{seg + "Window = 5 PersnalWindow = 3", "3:12", "did you mean PersonalWindow?"},
		{"Spread_Segment 10.0.0.255 4803 { a 10.0.0.1 }", "1:27", "write 10.0.0.255:4803"},
		{"Spread_Segment unicast :4803 { a 10.0.0.1 }", "1:24", "write unicast:4803"},
		{seg + "DangerousMonitor = on", "3:20", "write true"},
		{seg + "TLSCertificate = a.crt", "3:1", "add TLSKey"},
		{seg + "TLSKey = a.key", "3:1", "a key needs its certificate"},
		{seg + "TLSRequired = yes", "3:1", "no client can connect over TCP"},
		{seg + "TLSRequired = 1", "3:15", "write true"},
		{seg + "TLSClientCA = ca.crt", "3:1", "no client can present its certificate"},
		{seg + "TLSCertificate = a.crt\nTLSKey = a.key\nTLSClientAuth = required", "5:1", "add TLSClientCA"},
		{seg + "TLSCertificate = a.crt\nTLSKey = a.key\nTLSClientCA = ca.crt\nTLSClientAuth = request", "6:17", "write one of required, optional"},
		{seg + "AdminListen = 9000", "3:15", `write AdminListen = "10.0.0.1:4899"`},
		{seg + "Cluster = shop", "3:1", "use --cluster or EVENSONG_CLUSTER"},
		{seg + "SlowClientStall = 5", "3:1", "use --slow-client-stall or"},
		{seg + "TLSCert = a.crt", "3:1", "did you mean TLSCertificate?"},
		{seg + "Primary = majority", "3:1", "did you mean PrimaryRule?"},
		{seg + "TokenTimeout = 1.5sec", "3:16", "write 500ms or 1.5s"},
		{seg + "TokenTimeout = 3600001", "3:16", "out of range"},
		{seg + "Window = 5\nPersonalWindow = 6", "4:1", "greater than Window"},
		{seg + "PersonalWindow = 6\nAcceleratedWindow = 7", "4:1", "greater than PersonalWindow"},
		{seg + "Window = 6\nAcceleratedWindow = 7", "4:1", "greater than Window"},
		{seg + `AllowedAuthMethods = "ip"`, "3:22", "did you mean IP?"},
		{seg + `AllowedAuthMethods = "NULL PAM"`, "3:22", "the methods are NULL, IP, PWORD"},
		{seg + `AllowedAuthMethods = " "`, "3:22", "has no method"},
		{seg + `RequiredAuthMethods = " "`, "3:1", "to admit clients without authentication, add AllowedAuthMethods = NULL"},
		{seg + `RequiredAuthMethods = ""`, "3:1", "the Spread toolkit refuses every client"},
		{seg + `RequiredAuthMethods = "NULL"`, "3:1", "no client can connect"},
		{seg + "RequiredAuthMethods = PWORD\nAllowedAuthMethods = NULL", "4:1", "required but not allowed"},
		{seg + "AccessControlPolicy = ALLOW", "3:23", "PERMIT, DENY"},
		{seg + "UnixSocketMode = 0999", "3:18", "octal digits"},
		{seg + "UnixSocketMode = 0444", "3:18", "no client can connect; clients need write permission"},
		{seg + "UnixSocketMode = 1777", "3:18", "out of range"},
		{seg + "DebugFlags = { EXIT, PRINT }", "3:16", "did you mean EXIT"},
		{"Spread_Segment 10.0.0.255 {}", "1:1", "no daemons"},
		{"Spread_Segment 10.0.0.255", "1:1", "write { daemons }"},
		{"Spread_Segment 10.0.0.255 { a 10.0.0.1\n a 10.0.0.2 }", "2:2", "already defined at f:1:29"},
		{"Spread_Segment 10.0.0.255 { a 10.0.0.1\n b 10.0.0.1 }", "2:2", "same address"},
		{"Spread_Segment 10.0.0.255 { a 10.0.0.1 { C 10.0.0.1 }\n b 10.0.0.2 }", "1:29", "has no interface for other daemons"},
		{"Spread_Segment 10.0.0.255 { " + strings.Repeat("a", 254) + " 10.0.0.1 }", "1:29", "254 > 253"},
		{"Spread_Segment 10.0.0.255 { a 10.0.0.1 VirtualID = x }", "1:52", "not a number"},
		{"Spread_Segment 10.0.0.255 { a 10.0.0.1\n b = }", "2:4", "write NAME = HOST"},
		{"Spread_Segment 10.0.0.255 { 10.0.0.300 }", "1:29", "four numbers from 0 to 255"},
		{seg + "ActiveIPVersion = both", "3:19", "write one of IPv4, IPv6"},
		{seg + "WideAreaNetwork = 1", "3:19", "write true"},
		{"Spread_Segment 10.0.0.255 { a 10.0.0.1 { A 10.0.0.1 } }", "1:42", "unknown interface letter A"},
		{"Spread_Segment 10.0.0.255:0 { a 10.0.0.1 }", "1:16", "1 to 65535"},
		{"Spread_Segment [10.0.0.255]:1 { a 10.0.0.1 }", "1:16", "not an IPv6 address"},
		{"Spread_Segment 10.0.0.255 { a 10.0.0.1", "1:27", "this { has no matching }"},
		{"Spread_Segment 10.0.0.255 { a 10.0.0.1 }}", "1:41", "has no matching {"},
		{"", "1:1", "no segment"},
		{"a: yaml\n", "1:1", "unknown directive"},
		{"[ring]\n", "1:1", "unexpected"},
		{"token-timeout = \"5s\"", "1:1", "unknown directive"},
		{"\xff\xfeS\x00", "1:1", "unknown directive \"S\""},
	} {
		_, err := Parse("f", []byte(row.file))
		problems, ok := errors.AsType[Problems](err)
		if !ok || problems.Errors() != 1 {
			t.Errorf("%q: got %d errors, want 1:\n%v", row.file, problems.Errors(), err)
			continue
		}
		for _, p := range problems {
			if p.Severity != Error {
				continue
			}
			if place := fmt.Sprintf("%d:%d", p.Line, p.Col); place != row.place || !strings.Contains(p.String(), row.text) {
				t.Errorf("%q:\ngot  %s\nwant %s ...%s...", row.file, p, row.place, row.text)
			}
		}
	}
}

func TestWarnings(t *testing.T) {
	const seg = "Spread_Segment 10.0.0.255 { a 10.0.0.1\n b 10.0.0.2 }\n"
	for _, row := range []struct {
		file string
		want []string
	}{
		{seg, nil},
		{seg + "Window = 5\nWindow = 6", []string{"set twice"}},
		{seg + "DebugInitialSequence\nRouteMatrix { 1 2 }\nLinkProtocol = Hop",
			[]string{"Evensong ignores DebugInitialSequence (line 3), RouteMatrix (line 4), LinkProtocol (line 5)"}},
		{seg + "TokenTimeout = 1250", []string{"detect a failure after 1.25s"}},
		{seg + "TokenTimeout = 300", nil},
		{seg + "LookupTimeout = 60000", []string{"replace the defaults; remove"}},
		{seg + "TokenTimeout = 300\nHurryTimeout = 200", []string{"at least twice HurryTimeout"}},
		// The two sets of values that operators of Spread have in their files.
		{seg + "TokenTimeout=1250 HurryTimeout=500 AliveTimeout=250 SegTimeout=500 JoinTimeout=250 RepTimeout=625 GatherTimeout=1250 FormTimeout=1250 LookupTimeout=30000", []string{"1.25s", "Evensong ignores AliveTimeout, SegTimeout, RepTimeout"}},
		{seg + "TokenTimeout=5000 HurryTimeout=1500 AliveTimeout=250 SegTimeout=500 JoinTimeout=250 RepTimeout=1250 GatherTimeout=2500 FormTimeout=2500 LookupTimeout=45000", []string{"5s", "Evensong ignores AliveTimeout, SegTimeout, RepTimeout"}},
		{seg + "SegTimeout = 100\nAliveTimeout = 100", []string{"3:1: notice: Evensong ignores AliveTimeout, SegTimeout"}},
		{seg + "MaxSessionMessages = 0", []string{"means no limit"}},
		{"Spread_Segment 10.0.0.255 { a b }", []string{"as a second daemon"}},
		{"Spread_Segment 10.0.0.255 { a.x b.x }", nil},
		{"Spread_Segment 10.0.0.255 { a 10.0.0.1:9 }", []string{"port 9 of daemon"}},
		{"Spread_Segment 10.0.0.255 { a 10.0.0.1\n b 127.0.0.1 }", []string{"2:2: warning: daemon \"b\" has the loopback address 127.0.0.1 but daemon \"a\" (line 1) has 10.0.0.1, and they cannot reach each other"}},
		{"Spread_Segment 010.000.000.255 { a 010.000.000.010\n b 10.0.0.2 }", []string{`1:16: notice: Evensong reads address "010.000.000.255" as 10.0.0.255 (also in 1 more line)`}},
		{"Spread_Segment 10.0.0.255 { a 10.0.0.1 VirtualID = 1\n b 10.0.0.2 { C D 10.0.0.2 } VirtualID=2; }", []string{"1:40: notice: Evensong ignores VirtualID"}},
		{"Spread_Segment 127.0.0.255 { a 10.0.0.1\n b 10.0.0.2 }", []string{`1:16: warning: packets to the broadcast address 127.0.0.255 cannot reach daemon "a" at 10.0.0.1; other daemons send to it separately`}},
		{"Spread_Segment [ff02::1] { a 10.0.0.1\n b 10.0.0.2 }", []string{"packets to the multicast address ff02::1 cannot reach daemon"}},
		{"Spread_Segment 10.0.0.255 { a 10.0.0.1\n b 10.0.0.2\n c fd00::3 }", []string{`cannot reach daemon "c" at fd00::3`}},
		{"Spread_Segment 127.0.0.255 { localhost 127.0.0.1\n desk 127.0.0.1 }", []string{"have the same loopback address 127.0.0.1:4803, so only one of the two can run"}},
		{"Spread_Segment 10.0.0.255 { a\n 10.0.0.2 }", []string{`2:2: warning: Evensong reads 10.0.0.2 as the address of "a" on line 1`}},
		{"Spread_Segment 10.0.0.255 { a 10.0.0.1 10.0.0.2 }", []string{"Evensong reads 10.0.0.2 as a second daemon, not as a second address of \"a\""}},
		{"Spread_Segment 10.0.0.255:4803 [ff02::1]:4900 { a 10.0.0.1\n b 10.0.0.2 }", []string{"Evensong ignores port 4900; the port of the segment is 4803"}},
		{seg + "WideAreaNetwork = yes\nTimerProfile = LAN", []string{"TimerProfile is set twice; this line replaces the value on line 3"}},
		{"Spread_Segment 10.0.0.255 { evensong-7d9c5b8f6d-x2x4q 10.0.0.1 }", []string{`1:29: notice: daemon names have at most 19 characters, so longer names are shortened: "evensong-7d9c5b8f6d-x2x4q" becomes evenso~fqpbyo~x2x4q`}},
		{"Spread_Segment 10.0.0.255 { a 10.0.0.1 { D 10.0.0.9 } }", []string{"do not include this address", "only through its Unix sockets"}},
		{"Spread_Segment 10.0.0.63 { a 10.0.0.1\nb 10.0.0.2 }", []string{"does not look like a broadcast address"}},
		{"Spread_Segment 127.0.0.255 { a 127.0.0.1\nb 127.0.0.2 }", []string{"is not a broadcast address on loopback"}},
		{"Spread_Segment 127.255.255.255 { a 127.0.0.1\nb 127.0.0.2 }", nil},
		{"Spread_Segment unicast { a 127.0.0.1\nb 127.0.0.2 }", nil},
	} {
		c, err := Parse("f", []byte(row.file))
		if err != nil || len(c.Warnings) != len(row.want) {
			t.Errorf("%q: got %v, %v; want %q", row.file, c.Warnings, err, row.want)
			continue
		}
		for i, w := range c.Warnings {
			if !strings.Contains(w.String(), row.want[i]) {
				t.Errorf("%q: got %q; want ...%s...", row.file, w, row.want[i])
			}
		}
	}
}

func TestLimits(t *testing.T) {
	var b strings.Builder
	for i := range MaxDaemons {
		fmt.Fprintf(&b, "Spread_Segment unicast { d%d 10.0.%d.1 }\n", i, i)
	}
	c := mustParse(t, b.String())
	if len(c.Daemons) != MaxDaemons || len(c.Segments) != MaxDaemons || len(c.Warnings) != 1 || c.Warnings[0].Line != OriginalSegments+1 {
		t.Errorf("%d daemons, %d segments, warnings %v", len(c.Daemons), len(c.Segments), c.Warnings)
	}
	fmt.Fprintf(&b, "Spread_Segment unicast { one-more 10.1.0.1 and-more 10.1.0.2 }\n")
	if _, err := Parse("f", []byte(b.String())); err == nil || strings.Count(err.Error(), "more than 128 daemons") != 1 {
		t.Errorf("%d daemons and two more: %v", MaxDaemons, err)
	}
	if _, err := Parse("f", bytes.Repeat([]byte("#"), MaxFileSize+1)); err == nil {
		t.Error("a file of more than MaxFileSize was read")
	}
	// The number of problems is bounded, so many mistakes take no more time than reading them. A quadratic step would
	// be visible here.
	for _, hostile := range []string{"= ", "{", "}", "a\n", "Spread_Segment {", "x x x\n", "! ", "\"\n", "Window = 1\n", "a 1.1.1.1 {} "} {
		_, err := Parse("f", []byte("Spread_Segment 10.0.0.255 { "+strings.Repeat(hostile, 8_000/len(hostile))))
		if problems, _ := errors.AsType[Problems](err); len(problems) == 0 || len(problems) > maxErrors+maxWarnings+2 {
			t.Errorf("many %q: %d problems", hostile, len(problems))
		}
	}
}

// TestAnotherFile: a file that is not a spread.conf gets one question, not hundreds of errors. Warnings do not count,
// however many there are.
func TestAnotherFile(t *testing.T) {
	page := testtext.ReadFile(t, "../../../README.md")
	_, err := Parse("README.md", page)
	problems, _ := errors.AsType[Problems](err)
	if problems.Errors() != maxErrors || len(problems) > maxErrors+5 || !strings.Contains(problems[len(problems)-1].String(), "check that this is a spread.conf") {
		t.Errorf("%d problems:\n%v", len(problems), err)
	}
	c := mustParse(t, "Spread_Segment unicast { a 10.0.0.1 }\n"+strings.Repeat("Window = 9\n", 2*maxWarnings+1))
	if n := len(c.Warnings); n != maxWarnings+1 || c.Warnings[n-1].Text != "200 more warnings are not shown" {
		t.Errorf("%d warnings, the last: %v", n, c.Warnings[n-1])
	}
}

// TestErrorsFirst: problems that refuse a reload come before the others.
func TestErrorsFirst(t *testing.T) {
	_, err := Parse("f", []byte("TokenTimeout = 1250\nSpread_Segment unicast { a 10.0.0.1 }\nWindov = 1"))
	if err == nil || !strings.HasPrefix(err.Error(), "f:3:1: error:") || !strings.Contains(err.Error(), "notice:") {
		t.Errorf("got %v", err)
	}
}

func TestDebugFlags(t *testing.T) {
	for _, row := range []struct{ in, want string }{
		{"{ PRINT EXIT }", "EXIT PRINT"},
		{"{ NONE }", ""},
		{"{ }", ""},
		{"{ ALL !ALL STATUS }", "STATUS"},
		{"{ STATUS !NONE !STATUS ! ACM }", strings.Join(eventTypes[1:len(eventTypes)-1], " ")},
	} {
		c := mustParse(t, "Spread_Segment unicast { a 10.0.0.1 }\nDebugFlags = "+row.in)
		if got := strings.Join(c.Log.Flags, " "); got != row.want || c.Log.Flags == nil {
			t.Errorf("%s: got %q, want %q", row.in, got, row.want)
		}
	}
}

func TestNetworkDecisions(t *testing.T) {
	for _, row := range []struct {
		file              string
		wide, accelerated bool
	}{
		{"Spread_Segment 10.0.0.255 { a 10.0.0.1\nb 10.1.0.1 }", false, true}, // only first daemons count
		{"Spread_Segment 10.0.0.1 { a 10.0.0.1 }\nSpread_Segment 10.0.9.1 { b 10.0.9.1 }", false, true},
		{"Spread_Segment 10.0.0.1 { a 10.0.0.1 }\nSpread_Segment 10.1.0.1 { b 10.1.0.1 }", true, false},
		{"Spread_Segment 10.0.0.1 { a 10.0.0.1 }\nSpread_Segment unicast { b fd00::1 }", true, false},
		{"Spread_Segment unicast { a fd00::1:1 }\nSpread_Segment unicast { b fd00::2:1 }", false, true},
		{"Spread_Segment unicast:1 { a 127.0.0.1 }\nSpread_Segment unicast:2 { b 127.9.0.1 }", false, true},
		{"AcceleratedRing = true\nSpread_Segment 10.0.0.1 { a 10.0.0.1 }\nSpread_Segment 10.1.0.1 { b 10.1.0.1 }", true, true},
		{"AcceleratedRing = no\nSpread_Segment 10.0.0.1 { a 10.0.0.1 }", false, false},
		{"AcceleratedWindow = 0\nSpread_Segment 10.0.0.1 { a 10.0.0.1 }", false, false},
	} {
		if c := mustParse(t, row.file); c.Wide != row.wide || c.Ring.Accelerated != row.accelerated {
			t.Errorf("%q: wide %v, accelerated %v", row.file, c.Wide, c.Ring.Accelerated)
		}
		c := mustParse(t, row.file)
		if got := c.AutoVariant(); got == strings.HasPrefix(row.file, "Accelerated") {
			t.Errorf("%q: the daemons choose the variant: %v", row.file, got)
		}
	}
}

func TestWithDefaults(t *testing.T) {
	defaults := Ring{Global: 160, Personal: 20, AcceleratedWindow: 15}
	for _, row := range []struct{ given, want Ring }{
		{Ring{}, defaults},
		{Ring{Global: 10}, Ring{Global: 10, Personal: 10, AcceleratedWindow: 10}},
		{Ring{Personal: 500}, Ring{Global: 500, Personal: 500, AcceleratedWindow: 15}},
		{Ring{AcceleratedWindow: 30}, Ring{Global: 160, Personal: 30, AcceleratedWindow: 30}},
	} {
		if got := row.given.WithDefaults(defaults); got != row.want {
			t.Errorf("%+v: got %+v, want %+v", row.given, got, row.want)
		}
	}
}

func TestLoad(t *testing.T) {
	dir, _ := inDir(t)
	SearchPath = append(SearchPath, filepath.Join(dir, "etc", "spread.conf"))
	if _, err := Load(""); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("nothing there: %v", err)
	}
	write(t, "etc/spread.conf", "Spread_Segment unicast { a 10.0.0.1 }")
	if c, err := Load(""); err != nil || c.Source != SearchPath[1] {
		t.Errorf("search: %q, %v", c.Source, err)
	}
	if _, err := Load("mistyped.conf"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a named file that is missing must not be replaced by another: %v", err)
	}
	write(t, "other/spread.conf", "")
	SearchPath = append(SearchPath, "other/spread.conf")
	c, err := Read("", nil, env(nil), nil)
	if err != nil || !strings.HasSuffix(c.Chosen, "; ignored: other/spread.conf") {
		t.Errorf("two files: chosen %q, %v", c.Chosen, err)
	}
	write(t, "spread.conf", "Window = x")
	_, err = Load("")
	if problems, ok := errors.AsType[Problems](err); !ok || problems.ExitCode() != 3 || problems[0].File != "spread.conf" {
		t.Errorf("bad file: %v", err)
	}
}
