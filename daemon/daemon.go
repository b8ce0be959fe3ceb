// SPDX-License-Identifier: Apache-2.0

// Package daemon runs an Evensong daemon inside your own process.
//
// Use it if you do not want a separate daemon beside your program, or in tests. An embedded daemon connects to other
// daemons, embedded or not. Package client connects your program to it.
//
//	d, err := daemon.Start(ctx, daemon.Config{
//		Name:   "here",
//		Listen: []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:4803")},
//		Peers:  []netip.AddrPort{netip.MustParseAddrPort("10.0.0.2:4803")},
//	})
//	if err != nil {
//		log.Fatal(err)
//	}
//	defer d.Close()
//	c, err := client.Dial(ctx, d.ListenAddrs()[0].String())
//
// # Pitfalls
//
//   - If your program stops for longer than [Config.TokenTimeout], for example in a debugger, the other daemons
//     continue without it. Its clients see that as a network split.
//   - All daemons of a ring wait for the slowest one. Start therefore triples GOMAXPROCS while a daemon runs. See
//     [Config.MaxProcs].
//   - By default anyone who can reach [Config.Bind] and knows the cluster's name can join the cluster, and read and
//     forge messages. See [Config.ClusterKeyFile].
package daemon

import (
	"context"
	"crypto/tls"
	"io/fs"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"evensong/internal/server/config"
	"evensong/internal/server/host"
	"evensong/internal/server/setup"
)

// Errors of [Start]. Test for them with errors.Is.
var (
	// ErrConfig means that the Config is invalid.
	ErrConfig = host.ErrConfig
	// ErrBind means that an address or a socket file is in use or not available.
	ErrBind = host.ErrBind
)

// DefaultPort is the default UDP port between daemons and the default TCP port for clients.
const DefaultPort = config.DefaultPort

// Config describes a daemon. The zero value is a daemon on all IPv4 addresses, without peers and without clients.
// Start does not modify a Config, and you may use it again.
type Config struct {
	// Name identifies the daemon in its cluster: 1 to 19 characters from '$' to '~' in ASCII. Empty means the host
	// name up to its first dot.
	Name string
	// Cluster is the name of the cluster. Daemons of different clusters ignore each other. The
	// name may be empty.
	Cluster string
	// Bind is the UDP address at which the other daemons reach this one. The zero value means all IPv4 addresses at
	// DefaultPort. Port 0 selects a free port, for tests: see Daemon.Addr.
	Bind netip.AddrPort
	// Peers are the UDP addresses of other daemons. This daemon's own address may be in the list. One running peer is
	// enough to find the rest of the cluster.
	Peers []netip.AddrPort
	// PeerHosts are more peers, each as "host" or "host:port". A host name can stand for several daemons. The daemon
	// looks the names up at the start, then every 10 s while it is alone, and otherwise every minute. It logs names
	// that it cannot find.
	PeerHosts []string

	// Voters are the names of all daemons of the cluster, including this one. If set, clients can ask whether they
	// are on the side with more than half of these daemons: see client.WithPrimary. All daemons must have the same
	// list.
	Voters []string

	// Listen are the TCP addresses for clients. Port 0 selects a free port: see Daemon.ListenAddrs.
	Listen []netip.AddrPort
	// Unix are the paths of Unix sockets for clients. Clients look for "/tmp/4803" by default. UnixMode is the file
	// mode of the sockets. Zero means 0666.
	Unix     []string
	UnixMode fs.FileMode
	// MaxSessions is the maximum number of connected clients. Zero means 20,000, or fewer if the process may not open
	// that many files.
	MaxSessions int
	// SessionBytes is how many bytes may wait for a client. Beyond that, the daemon closes the session if the client
	// reads nothing for 10 s. At eight times as many bytes it closes the session at once. Zero means 8 MiB.
	SessionBytes int
	// ClientTimeout is how long the daemon keeps the session of a TCP client whose host does not answer. Zero means 2
	// minutes, and the minimum is 5 s.
	ClientTimeout time.Duration

	// TLS enables TLS 1.3 for clients over TCP. It needs a certificate. ClientAuth and ClientCAs select whether
	// clients need a certificate, and which ones the daemon accepts. Access rules can refer to the name in a verified
	// certificate. TLS session resumption is always disabled. TLSRequired refuses clients over TCP without TLS.
	// The port for etcd's clients also takes TLS 1.2, unless MinVersion is higher.
	TLS         *tls.Config
	TLSRequired bool

	// AccessRules are the permissions of clients, one rule on each line, such as "deny join group=secret*". The command
	// "evensong help security" describes them. If no rule matches, the request is allowed, or refused with AccessDeny.
	AccessRules string
	AccessDeny  bool

	// EtcdListen lists addresses for etcd's clients, as HOST:PORT with commas between. "https://" selects TLS. Port 0
	// selects a free port: see Daemon.EtcdURL. The program must import package evensong/etcdapi. The keys are
	// replicated data, so set Voters too, also for a single daemon.
	EtcdListen string
	// EtcdAdvertise is the URL of this daemon in etcd's member list. Empty means EtcdListen, with the address of the
	// daemon in place of all addresses.
	EtcdAdvertise string
	// EtcdLeaseReads lets etcd's clients read without asking a majority. That is faster, and depends on the clocks as
	// replicated.WithLatest does.
	EtcdLeaseReads bool
	// EtcdProgressInterval is the time between two progress notices for an idle watcher that asks for them, from 100 ms
	// to 1 h. Zero means 5 s.
	EtcdProgressInterval time.Duration
	// EtcdMaxRequestBytes bounds a write of etcd's clients, from 1 KiB to 10 MiB. Zero means 1.5 MiB.
	EtcdMaxRequestBytes int
	// EtcdMaxTxnOps bounds each list of their transactions, up to 10,000. Zero means 128.
	EtcdMaxTxnOps int

	// ClusterKeyFile is a file with the key that encrypts and authenticates traffic between daemons. The command
	// "evensong config key" writes it. All daemons need the same key. Only the file's owner may have access to it. If
	// empty, traffic between daemons is neither encrypted nor authenticated.
	ClusterKeyFile string

	// TokenTimeout is how long the daemons wait for the ring's token before they form a new ring. It determines how
	// fast they notice a crash. All daemons should use the same value. Zero means 250 ms, and the minimum is 12 ms.
	TokenTimeout time.Duration
	// PlainRing makes the daemon send all its packets before it passes the token on. By default it sends some of them
	// afterwards, which is faster.
	PlainRing bool
	// StateDir is a directory in which the daemon keeps its last ring number. If empty, the daemon stores nothing. Then
	// view IDs can repeat after all daemons have restarted.
	StateDir string

	// MaxProcs is the minimum of GOMAXPROCS while the daemon runs. It keeps the daemon responsive while goroutines of
	// your program compute. Zero means three times the current value, enough for two busy goroutines for each
	// processor. -1 leaves GOMAXPROCS unchanged. When the last daemon of the process has ended, GOMAXPROCS returns to
	// its former value.
	MaxProcs int

	// Logger receives the daemon's log. Nil means no log.
	Logger *slog.Logger

	file *file // of Load
}

// Daemon is a running daemon. All methods may be called concurrently.
type Daemon struct {
	host   *setup.Daemon
	name   string
	detach func() bool // from Start's context
}

// Start starts a daemon. It returns when clients can connect. The daemon then looks for its peers.
//
// Call Close when you are done. If ctx is canceled, the daemon leaves its cluster. Call Close in this case, too.
func Start(ctx context.Context, cfg Config) (*Daemon, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	h, build, err := cfg.assemble(ctx)
	if err != nil {
		return nil, err
	}
	switch {
	case cfg.MaxProcs == 0:
		h.MaxProcs = host.AutoProcs
	case cfg.MaxProcs > 0:
		h.MaxProcs = cfg.MaxProcs
	}
	h.Edit(ctx) // tests replace the sockets here
	d := &Daemon{name: h.Name}
	if d.host, err = setup.Start(h, build); err != nil {
		return nil, err
	}
	d.detach = context.AfterFunc(ctx, d.host.Leave)
	return d, nil
}

// Name returns the daemon's name.
func (d *Daemon) Name() string { return d.name }

// Addr returns the UDP address for other daemons, with the port in use.
func (d *Daemon) Addr() netip.AddrPort { return d.host.Addr() }

// ListenAddrs returns the TCP addresses for clients, with the ports in use, in the order of [Config.Listen].
func (d *Daemon) ListenAddrs() []netip.AddrPort { return slices.Clone(d.host.ListenAddrs()) }

// EtcdURL returns the URL for etcd's clients, with the port in use. It is empty if the daemon has no such port.
func (d *Daemon) EtcdURL() string {
	if p := d.host.EtcdPort(); p != nil {
		return p.URL
	}
	return ""
}

// Members returns the names of the connected daemons, including this one, in ring order. The list is empty until the
// daemon has formed its first ring. Members fails if ctx ends or the daemon has ended.
func (d *Daemon) Members(ctx context.Context) ([]string, error) {
	members, err := d.host.Members(ctx)
	if err != nil {
		return nil, err
	}
	return host.Names(members), nil
}

// Done returns a channel that is closed when the daemon has ended.
func (d *Daemon) Done() <-chan struct{} { return d.host.Done() }

// Err returns nil while the daemon runs and after a graceful stop. Otherwise it returns the error that ended the
// daemon. An internal fault ends the daemon, but not your program.
func (d *Daemon) Err() error { return d.host.Err() }

// Close makes the daemon leave its cluster and waits until it has ended, for a few seconds at most. It returns the
// result of Err. It may be called more than once.
func (d *Daemon) Close() error {
	d.detach()
	return d.host.Close()
}
