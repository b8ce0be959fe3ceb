// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/node"
	"evensong/internal/server/config"
	"evensong/internal/server/host"
	"evensong/internal/server/setup"
	"evensong/internal/testing/testwait"
)

// A situation is a cluster that an operator describes in three forms: as a file, as flags, and as a Config.
type situation struct {
	host    string // of this machine
	name    string // the setting; may be empty
	members string
	voters  string // for the file and the flags; empty: the members
}

// forms return the configuration of a situation, and the index of this daemon.
var forms = map[string]func(s situation) (*config.Config, int, error){
	"file": func(s situation) (*config.Config, int, error) {
		text := "Spread_Segment unicast {\n"
		for i, name := range strings.Fields(s.members) {
			text += fmt.Sprintf("%s 192.0.2.%d\n", name, i+1)
		}
		file, err := config.Parse("file", []byte(text+"}\nDataVoters = { "+cmp.Or(s.voters, s.members)+" }\n"))
		if err != nil {
			return nil, 0, err
		}
		return s.assemble(&file, map[string]string{})
	},
	"flags": func(s situation) (*config.Config, int, error) {
		var peers []string
		for i, name := range strings.Fields(s.members) {
			peers = append(peers, fmt.Sprintf("%s=192.0.2.%d", name, i+1))
		}
		return s.assemble(nil, map[string]string{
			"EVENSONG_PEER":        strings.Join(peers, ","),
			"EVENSONG_DATA_VOTERS": strings.Join(strings.Fields(cmp.Or(s.voters, s.members)), ","),
		})
	},
	"Config": func(s situation) (*config.Config, int, error) {
		defer func(old func() (string, error)) { hostName = old }(hostName)
		hostName = s.hostName
		cfg := Config{Name: s.name, Voters: strings.Fields(s.members), PeerHosts: []string{"192.0.2.1"}}
		c, err := cfg.resolved()
		return c, 0, err
	},
}

func (s situation) hostName() (string, error) { return s.host, nil }

func (s situation) assemble(file *config.Config, env map[string]string) (*config.Config, int, error) {
	env["EVENSONG_NAME"] = s.name
	c, err := config.Assemble(file, nil, func(key string) (string, bool) { return env[key], true }, s.hostName)
	if err != nil {
		return nil, 0, err
	}
	here := func() (config.Host, error) { return config.Host{Name: s.host}, nil }
	self, err := config.Identify(&c, c.Local.Name, here)
	return &c, self.Index, err
}

// outcome is the name on the wire, the rank and the first voters, or an error with the warnings.
func (s situation) outcome(form string) (node.Config, string) {
	c, self, err := forms[form](s)
	if err != nil {
		return node.Config{}, "refused: " + err.Error()
	}
	n := must(setup.NodeConfig(c, self, host.Boot{}))
	return n, fmt.Sprintf("%s %d %v", n.Me.Name, n.Me.Rank, n.DataVoters)
}

const (
	pod1      = "checkout-service-prod-1"
	shortPod1 = "checko~6khdi3~rod-1"
	uuid      = "123e4567-e89b-12d3-a456-426614174000"
	shortUUID = "123e45~tbwa3s~74000"
)

// Each form finds this daemon in the same way. It is the first member, so that its rank in the file is zero.
func TestNamesInAllForms(t *testing.T) {
	for _, r := range []struct {
		situation
		want string
	}{
		{situation{"db1", "", "db1 db2 db3", ""}, "db1 0 [db1 db2 db3]"},
		{situation{"db1.example.test", "", "db1 db2 db3", ""}, "db1 0 [db1 db2 db3]"},
		{situation{"DB1", "", "db1 db2 db3", ""}, "db1 0 [db1 db2 db3]"},
		{situation{"x", "DB1", "db1 db2 db3", ""}, "db1 0 [db1 db2 db3]"},
		{situation{"x", "db1.example.test", "db1 db2 db3", ""}, "db1 0 [db1 db2 db3]"},
		{situation{"db1.example.test", "", "db1.example.test e f", ""}, "db1.example.test 0 [db1.example.test e f]"},
		{situation{"db1", "", "db1.example.test e f", ""}, "db1.example.test 0 [db1.example.test e f]"},
		{situation{"db.a", "", "db.a db.b db.c", ""}, "db.a 0 [db.a db.b db.c]"},
		{situation{"x", "DB1", "DB1 Db1 db1", ""}, "DB1 0 [DB1 Db1 db1]"},
		{situation{pod1, "", pod1 + " e f", ""}, shortPod1 + " 0 [" + shortPod1 + " e f]"},
		{situation{"x", pod1, pod1 + " e f", ""}, shortPod1 + " 0 [" + shortPod1 + " e f]"},
		{situation{"x", shortPod1, pod1 + " e f", ""}, shortPod1 + " 0 [" + shortPod1 + " e f]"},
		{situation{pod1, "", shortPod1 + " e f", ""}, shortPod1 + " 0 [" + shortPod1 + " e f]"},
		{situation{"x", strings.ToUpper(uuid), uuid + " e f", ""}, shortUUID + " 0 [" + shortUUID + " e f]"},
		{situation{"till", "", "till.shop.example.com u v", ""}, "till~avminj 0 [till~avminj u v]"},
		{situation{"a", "", "a b a", ""}, "refused"},
		{situation{"a", "", "a " + pod1 + " " + shortPod1, ""}, "refused"},
		{situation{"a", "", "a b cé", ""}, "refused"},
	} {
		for form := range forms {
			n, got := r.outcome(form)
			if !strings.HasPrefix(got, r.want) {
				t.Errorf("NAMES: %s of %+v: %s, want %s", form, r.situation, got, r.want)
			}
			if n.Me.Name != "" && (n.Listed != nil) != (form == "file") {
				t.Errorf("NAMES: %s of %+v admits only %v", form, r.situation, n.Listed)
			}
			if form == "flags" && n.Me.Name != "" && len(n.Daemons) != 3 {
				t.Errorf("NAMES: %s of %+v expects the daemons %v", form, r.situation, n.Daemons)
			}
		}
	}
}

// Where the forms differ, each keeps the names, ranks and first voters that it has in 0.4.0. An empty result is not
// tested.
func TestNamesOfEachForm(t *testing.T) {
	const nine = "i h g f e d c b a"
	for _, r := range []struct {
		situation
		file, flags, config string
	}{
		{situation{"b", "", "b a", ""}, "b 0 [b a]", "b 0 [b a]", "b 0 [a]"},
		{situation{"a", "", "c b a", ""}, "a 2 [c b a]", "a 0 [c b a]", "a 0 [a b c]"},
		{situation{"a", "", nine, ""}, "refused", "refused", "a 0 [a b c d e f g]"},
		// The names as written decide the order, although the short form of the pod comes last.
		{situation{"checkoz", "", "checkoz " + pod1, ""}, "", "", "checkoz 0 [" + shortPod1 + "]"},
		// Without a file, the host name counts up to its first dot.
		{situation{"a.x", "", "a.x a b", ""}, "a.x 0 [a.x a b]", "a 0 [a.x a b]", "a 0 [a a.x b]"},
		{situation{"a", "", "A a b", ""}, "a 1 [A a b]", "a 0 [A a b]", "a 0 [A a b]"},
		// A file spells the voters. Without a file, the voters spell the peers.
		{situation{"a", "", "a b c", "A B.x C"}, "a 0 [a b c]", "A 0 [A B.x C]", ""},
		{situation{"w", "", "a b w", "A"}, "w 2 [a]", "w 0 [A]", ""},
		{situation{"A", "", "a b c", "b"}, "a 0 [b]", "A 0 [b]", ""},
		{situation{"a", "", "a A b", "A"}, "a 0 [A]", "a 0 [A]", ""},
		{situation{"a", "", "a b c", "a A b"}, "refused", "a 0 [a A b]", ""},
		// With flags, a daemon need not be in a list.
		{situation{"x", "d", "a b c", ""}, "refused", "d 0 [a b c]", "refused"},
		{situation{"a.y", "", "a.x b c", ""}, "refused", "a 0 [a.x b c]", "refused"},
		{situation{"x", "db", "db.a db.b c", ""},
			`refused: file: error: the name "db" is ambiguous: it can mean db.a or db.b`,
			"db 0 [db.a db.b c]", `refused: error: Voters: the name "db" is ambiguous`},
	} {
		for form, want := range map[string]string{"file": r.file, "flags": r.flags, "Config": r.config} {
			_, got := r.outcome(form)
			if !strings.HasPrefix(got, want) {
				t.Errorf("NAMES: %s of %+v: %s, want %s", form, r.situation, got, want)
			}
		}
	}
}

// The methods take each spelling of a name, and return the one in Config.
func TestMethodsTakeLongNames(t *testing.T) {
	captureLog(t)
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, "")
		names := []string{uuid, pod1, "db.one.example.internal", "db.two.example.internal"}
		start := func(i int, voters []string) *Daemon {
			cfg := Config{Name: strings.ToUpper(names[i]), Voters: voters, Bind: letterAddr(byte(i + 1)), MaxProcs: -1}
			cfg.Peers = []netip.AddrPort{letterAddr(1)}
			s.members[names[i]] = startOn(context.Background(), s.t, s.rig, cfg)
			return s.members[names[i]]
		}
		d := start(0, names[:3])
		start(1, names[:3])
		start(2, names[:3])
		s.add(uuid, 1, 1)
		want := func(voters []string) {
			t.Helper()
			status := must(d.Status(t.Context()))
			var got []string
			for _, v := range status.Voters {
				if v.Connected && slices.Contains(must(d.Members(t.Context())), v.Name) {
					got = append(got, v.Name)
				}
			}
			if !slices.Equal(got, voters) || d.Name() != uuid {
				t.Fatalf("NAMES: %s has %+v, want the voters %v", d.Name(), status, voters)
			}
		}
		want(names[:3])
		start(3, names)
		s.check(d.AddVoter(testwait.Context(t), "DB.TWO.example.internal"))
		want(names)
		wantError(t, d.RemoveVoter(testwait.Context(t), "db"), "ambiguous", names[2], names[3])
		s.check(d.RemoveVoter(testwait.Context(t), names[3]))
		want(names[:3])

		h := must(d.AdminHandler(testToken))
		wantAnswer(t, h, testToken, "GET /v1/daemons/"+strings.ToUpper(pod1)+"/status", 200, `"name":"`+shortPod1)
		wantAnswer(t, h, testToken, "GET /v1/daemons/db/status", 400, "ambiguous")

		s.stop(names[1:]...)
		time.Sleep(10 * time.Second)
		copies := must(d.Status(t.Context())).Copies
		if len(copies) != 1 || copies[0].Name != uuid {
			t.Errorf("NAMES: copies %+v", copies)
		}
		s.check(d.Recover(testwait.Context(t), Recovery{From: strings.ToUpper(uuid)}))
		s.add(uuid, 1, 2)
	})
}

// A field of Config has the bounds of its flag, and the error names the field.
func TestFieldsHaveTheGuardsOfFlags(t *testing.T) {
	for want, cfg := range map[string]Config{
		"Name: error: the daemon name contains":      {Name: "no blanks"},
		`Voters: error: the field lists "a" twice`:   {Name: "a", Voters: []string{"a", "a"}},
		"is not in Voters; set Config.Name":          {Name: "a", Voters: []string{}},
		"DataLimit: error: ":                         {DataLimit: 1000},
		"EtcdListen: error: ":                        {EtcdListen: "2379"},
		"the daemon has no certificate":              {EtcdListen: "https://127.0.0.1:0"},
		"EtcdAdvertise: error: ":                     {EtcdAdvertise: "http://0.0.0.0:2379"},
		"EtcdProgressInterval: error: 1ms is out of": {EtcdProgressInterval: time.Millisecond},
		"EtcdMaxRequestBytes: error: ":               {EtcdMaxRequestBytes: -1},
		"EtcdMaxTxnOps: error: ":                     {EtcdMaxTxnOps: 10_001},
	} {
		cfg.Bind = loopback
		_, err := Start(t.Context(), cfg)
		wantError(t, err, ErrConfig.Error(), want)
	}
}

// A program may list peers that flags would refuse, as it can in 0.4.0.
func TestOddPeersOnlyWarn(t *testing.T) {
	cfg := Config{Name: "a", PeerHosts: []string{"192.0.2.1", "192.0.2.1", "127.0.0.1:9"}}
	for port := range uint16(200) {
		cfg.Peers = append(cfg.Peers, netip.AddrPortFrom(netip.IPv4Unspecified(), port+1))
	}
	c, err := cfg.resolved()
	if err != nil || len(c.Warnings) != 2 {
		t.Errorf("%v, warnings %v", err, c.Warnings)
	}
}
