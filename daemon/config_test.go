// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"crypto/tls"
	"flag"
	"net"
	"net/netip"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/node"
	"evensong/internal/proto/ring"
	"evensong/internal/proto/session"
	"evensong/internal/server/config"
	"evensong/internal/server/host"
	"evensong/internal/server/setup"
)

// nodeOptions compare node configurations. Rules know their place in a file. No method means the method NULL, which is
// all that an embedded daemon has.
var nodeOptions = cmp.Options{
	cmpopts.IgnoreTypes(advice.Operator),
	cmpopts.IgnoreFields(session.Config{}, "Methods"), cmpopts.EquateEmpty(),
	cmpopts.EquateComparable(netip.AddrPort{}, netip.Addr{}),
	cmp.FilterPath(func(p cmp.Path) bool { return strings.HasSuffix(p.String(), ".Where") }, cmp.Ignore()),
	cmp.AllowUnexported(node.Config{}, ring.Config{}),
}

// serveFlags parses the flags of "evensong serve".
func serveFlags(args ...string) *config.Values {
	flags := flag.NewFlagSet("serve", flag.PanicOnError)
	values := config.NewValues(func(v *config.FlagValue, name, usage string) { flags.Var(v, name, usage) })
	check(flags.Parse(args))
	return values
}

// nodeDiff returns how the node of an embedded daemon differs from that of "evensong serve".
func nodeDiff(serve, embedded *config.Config, self int, b host.Boot) string {
	return cmp.Diff(must(setup.NodeConfig(serve, self, b)), must(setup.NodeConfig(embedded, self, b)), nodeOptions)
}

// TestSameAsServe: for every setting an embedded daemon runs with the node and ring configuration that "evensong serve"
// has with the corresponding flags.
func TestSameAsServe(t *testing.T) {
	dir := t.TempDir()
	key := write(t, strings.Repeat("01", 31)+"02\n")
	rules := "deny join group=secret*\n"
	bind := netip.MustParseAddrPort("127.0.0.1:4803")
	streams := ownStreams{addr: net.TCPAddrFromAddrPort(bind)}
	tested := map[string]bool{"Name": true, "Bind": true} // by every row
	for _, r := range []struct {
		field string // of Config, which set changes
		set   func(*Config)
		flags string // the same for serve
	}{
		{"", func(*Config) {}, ""},
		{"Cluster", func(c *Config) { c.Cluster = "blue" }, "--cluster=blue"},
		{"Bind", func(c *Config) { c.Bind = netip.MustParseAddrPort("[::1]:4810") }, "--bind=[::1]:4810"},
		{"Peers", func(c *Config) { c.Peers = []netip.AddrPort{bind, netip.MustParseAddrPort("127.0.0.1:4804")} }, "--peer=127.0.0.1:4803,127.0.0.1:4804"},
		{"PeerHosts", func(c *Config) { c.PeerHosts = []string{"evensong.example:4804"} }, "--peer=evensong.example:4804"},
		{"PeerHosts", func(c *Config) { c.PeerHosts = []string{"127.0.0.2"} }, "--peer=127.0.0.2"},
		{"Voters", func(c *Config) { c.Voters = []string{"a"} }, "--primary-rule=majority --data-voters=a"},
		{"Listen", func(c *Config) { c.Listen = []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:0")} }, "--listen=127.0.0.1:0"},
		{"Unix", func(c *Config) { c.Unix = []string{"/x/y"} }, "--unix-socket=/x/y"},
		{"UnixMode", func(c *Config) { c.UnixMode = 0o600 }, "--unix-mode=0600"},
		{"MaxSessions", func(c *Config) { c.MaxSessions = 7 }, "--max-clients=7"},
		{"SessionBytes", func(c *Config) { c.SessionBytes = 1 << 20 }, "--client-bytes=1MiB"},
		{"TLSRequired", func(c *Config) { c.TLSRequired, c.TLS = true, &tls.Config{Certificates: make([]tls.Certificate, 1)} },
			"--tls-required=true --tls-certificate=c --tls-key=k"},
		{"AccessRules", func(c *Config) { c.AccessRules = rules }, "--access-rules=" + write(t, rules)},
		{"AccessDeny", func(c *Config) { c.AccessDeny = true }, "--access-policy=DENY --access-rules=" + write(t, "")},
		{"ClusterKey", func(c *Config) { c.ClusterKey = strings.Repeat("01", 31) + "02" }, "--cluster-key-file=" + key},
		{"ClusterKeyFile", func(c *Config) { c.ClusterKeyFile = key }, "--cluster-key-file=" + key},
		{"Transport", func(c *Config) { c.Transport = "both" }, "--transport=both"},
		{"Advertise", func(c *Config) { c.Transport, c.Advertise = "tcp", netip.MustParseAddrPort("127.0.0.2:80") },
			"--transport=tcp --advertise=127.0.0.2:80"},
		{"Streams", func(c *Config) { c.Streams, c.Bind = streams, netip.AddrPort{} }, "--transport=tcp"},
		{"PeerTLS", func(c *Config) { c.Transport, c.PeerTLS = "tcp", peerTLS(t) },
			"--transport=tcp --peer-ca=a --peer-certificate=c --peer-key=k --peer-name=ring"},
		{"TokenTimeout", func(c *Config) { c.TokenTimeout = 3 * time.Second }, "--token-timeout=3s"},
		{"PlainRing", func(c *Config) { c.PlainRing = true }, "--accelerated-ring=false"},
		{"Join", func(c *Config) { c.Join = true }, "--join=true"},
		{"FirstVoters", func(c *Config) { c.Join, c.FirstVoters = true, []string{"a"} }, "--join=true --first-voters=a"},
		{"AdvertiseHost", func(c *Config) { c.AdvertiseHost = "A.example" }, "--advertise=a.example:4803"},
		{"StateDir", func(c *Config) { c.StateDir = dir }, "--state-dir=" + dir},
		{"DataInMemory", func(c *Config) { c.DataInMemory = true }, "--data-durability=memory"},
		{"DataLimit", func(c *Config) { c.DataLimit = 2 << 20 }, "--data-limit=2MiB"},
		{"DangerousMonitor", func(c *Config) { c.DangerousMonitor = true }, "--dangerous-monitor=true"},
		{"EtcdListen", func(c *Config) { c.EtcdListen = ":2379" }, "--etcd-listen=:2379"},
		{"EtcdAdvertise", func(c *Config) { c.EtcdAdvertise = "http://db:80" }, "--etcd-advertise=http://db:80"},
		{"EtcdLeaseReads", func(c *Config) { c.EtcdLeaseReads = true }, "--etcd-reads=lease"},
		{"EtcdProgressInterval", func(c *Config) { c.EtcdProgressInterval = time.Minute }, "--etcd-progress-interval=1m"},
		{"EtcdMaxRequestBytes", func(c *Config) { c.EtcdMaxRequestBytes = 2 << 20 }, "--etcd-max-request-bytes=2MiB"},
		{"EtcdMaxTxnOps", func(c *Config) { c.EtcdMaxTxnOps = 1000 }, "--etcd-max-txn-ops=1000"},
	} {
		tested[r.field] = true
		args := append([]string{"--name=a"}, strings.Fields(r.flags)...)
		if r.field != "Bind" {
			args = append(args, "--bind="+bind.String())
		}
		values := serveFlags(args...)
		serve, err := config.Assemble(nil, values, func(string) (string, bool) { return "", false }, os.Hostname)
		if err != nil {
			t.Fatalf("%s: %v", r.field, err)
		}
		if serve.Access, err = config.LoadAccess(&serve); err != nil {
			t.Fatal(err)
		}
		cfg := Config{Name: "a", Bind: bind}
		r.set(&cfg)
		embedded, err := cfg.resolved()
		if err != nil {
			t.Fatalf("%s: %v", r.field, err)
		}
		if embedded.Etcd != serve.Etcd {
			t.Errorf("%s: an embedded daemon has %+v instead of %+v", r.field, embedded.Etcd, serve.Etcd)
		}
		if embedded.Peering.Mode() != serve.Peering.Mode() || embedded.Peering.Advertise != serve.Peering.Advertise {
			t.Errorf("%s: an embedded daemon has %+v instead of %+v", r.field, embedded.Peering, serve.Peering)
		}
		if embedded.DangerousMonitor != serve.DangerousMonitor {
			t.Errorf("%s: DangerousMonitor differs", r.field)
		}
		for _, boot := range []host.Boot{{}, {RingSeq: 7, Stable: true, Segments: true, Listen: []netip.AddrPort{netip.MustParseAddrPort("[::]:9")}}} {
			if diff := nodeDiff(&serve, embedded, 0, boot); diff != "" {
				t.Errorf("%s: an embedded daemon differs from %q:\n%s", r.field, r.flags, diff)
			}
		}
	}
	tested["AdminSocket"] = true // by TestAdminSocket
	tested["RuntimeDir"] = true
	for _, f := range reflect.VisibleFields(reflect.TypeFor[Config]()) {
		if !f.IsExported() {
			continue
		}
		// These fields concern only the host.
		if host := []string{"TLS", "Logger", "MaxProcs", "ClientTimeout"}; !tested[f.Name] && !slices.Contains(host, f.Name) {
			t.Errorf("no row for the setting %s", f.Name)
		}
	}
}
