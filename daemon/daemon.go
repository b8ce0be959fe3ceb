// SPDX-License-Identifier: Apache-2.0

// Package daemon makes your program a member of an Evensong cluster, as a Raft library would. The daemon runs inside
// your process, keeps the replicated data, and votes. It needs no configuration file and no socket for clients.
//
// Start the same program on three machines, each with its own name:
//
//	members := []string{"db1", "db2", "db3"} // here, these are also the host names
//	d, err := daemon.Start(ctx, daemon.Config{
//		Cluster: "shop", Name: name, Voters: members, PeerHosts: members,
//		StateDir: "/var/lib/shop", ClusterKey: os.Getenv("CLUSTER_KEY"),
//	})
//	if err != nil {
//		return err
//	}
//	defer d.Close()
//	s, err := d.Open(ctx, "shop") // waits for the other members
//
// Package replicated describes the maps, locks, leader election and state machines of the space s. [Daemon.Dial] opens
// a session for groups and messages. Embedded daemons and those of "evensong serve" can form one cluster. Members talk
// over UDP, by default at port 4803. [Config.Transport] selects TCP, [Config.PeerTLS] adds mutual TLS, and
// [Config.Streams] lets them use your program's own connections.
//
// # Operating
//
// [Daemon.Status] says whether updates can commit, and lists problems. [Daemon.AddVoter] and [Daemon.RemoveVoter]
// change the cluster. [Daemon.Export], [Daemon.Import] and [Daemon.Recover] save and restore its data. Mount
// [Daemon.MetricsHandler] for Prometheus and probes, and [Daemon.AdminHandler] for the live page. With
// [Config.AdminSocket], the commands of "evensong" work, too.
//
// # Stopping
//
// Give [Start] and [replicated.Space.Lead] the same context, such as that of signal.NotifyContext. When it ends, the
// daemon stays until the leader's function has returned, and another member leads at once. The function may still
// write to its own space, with another context. Other spaces close at once. The daemon waits for at most one lease.
// Call [Daemon.Close] before the process exits.
//
// If your program needs the data for longer, for example while an HTTP server shuts down, give Start a context that
// does not end. Close then stops the daemon in the same way.
//
// # Pitfalls
//
//   - If your program stops for longer than [Config.TokenTimeout], for example in a debugger, the other daemons
//     continue without it. Its clients see that as a network partition.
//   - All daemons of a ring wait for the slowest one. Start therefore triples GOMAXPROCS while a daemon runs. The
//     daemon raises it further for busy goroutines, and logs each change. See [Config.MaxProcs]. It changes no other
//     setting of the process, and handles no signal. If you size pools of workers by GOMAXPROCS, read it before Start.
//   - The daemon has all data in memory, and each open map is a further copy. The daemon derives its limits from the
//     memory of the whole process: the least of the machine's, the container's and GOMEMLIMIT at the start. By default,
//     the data may have an eighth of that, and can then take most of it with copies and garbage. If your program needs
//     much memory of its own, lower [Config.DataLimit]. In a container, set GOMEMLIMIT, because only "evensong serve"
//     does that by itself.
//   - Without [Config.ClusterKey] or [Config.PeerTLS], only listed members can join, but other machines on the network
//     can read and forge messages and data.
package daemon

import (
	"context"
	"crypto/tls"
	"io/fs"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/advice"
	"evensong/internal/server/config"
	"evensong/internal/server/goruntime"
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

// DefaultPort is the default port between daemons, and the default TCP port for clients.
const DefaultPort = config.DefaultPort

// Config describes a daemon. The zero value is a daemon on loopback, without peers and without clients.
// Start does not modify a Config, and you may use it again.
type Config struct {
	// Name identifies the daemon in its cluster: 1 to 253 characters from '$' to '~' in ASCII. Empty means the host
	// name up to its first dot. If Voters lacks this name, the daemon takes the one entry that differs only in letter
	// case or by a domain. The private names of clients have a short form of names above 19 characters.
	Name string
	// Cluster is the name of the cluster. Daemons with different cluster names ignore each other, so change it only
	// while all are stopped. It may be empty. Installations whose members have equal names need different cluster names
	// or keys.
	Cluster string
	// Bind is the address at which the other daemons reach this one. The zero value means all IPv4 and IPv6
	// addresses at DefaultPort, or only 127.0.0.1 if the daemon has no ClusterKey, PeerTLS, peers or other voter.
	// Port 0 selects a free port, for tests: see Daemon.Addr.
	Bind netip.AddrPort
	// Peers are the addresses of other daemons. This daemon's own address may be in the list. One running peer is
	// enough to find the rest of the cluster.
	//
	// With ClusterKey, or with PeerTLS and Transport "tcp", each daemon that has the key or a certificate can join.
	// Otherwise a running member must list it: in Peers, PeerHosts or Voters, or as a voter of the data. Daemons on
	// loopback count as listed. A daemon that has joined stays until it stops.
	Peers []netip.AddrPort
	// PeerHosts are more peers, each as "host" or "host:port", with a host name or an IP address. A host name can stand
	// for several daemons. Start waits up to 5 s for the first lookup, so that the daemon meets these peers before it
	// serves its clients. The daemon repeats the lookup each second while it lacks a voter or the data, every 10 s
	// while it is alone, and otherwise every minute. It logs names that it cannot find.
	PeerHosts []string

	// AdvertiseHost is the host name at which the other members find this one, as "host" or "host:port". They remember
	// it, and look it up each second while this voter is absent, so its IP address may change. It works on UDP and
	// TCP, also behind NAT or a proxy. A member with a host name never merges its data with other data.
	AdvertiseHost string

	// Transport says how the daemons reach each other: "udp" or "tcp". Empty means "udp", or "tcp" with Streams. On
	// TCP, each daemon must be able to dial each other one. To switch a running cluster, restart one daemon after the
	// other with "both", and then again with the new value. There is no automatic fallback.
	Transport string
	// Advertise is the IP address at which the other daemons dial this one over TCP, if it has no AdvertiseHost. Set it
	// behind a proxy or NAT. The zero value means Bind, or the Addr of Streams. If that stands for all addresses, it
	// means the local address of each connection.
	Advertise netip.AddrPort
	// Streams, if not nil, replaces the daemon's TCP port, so that the ring can share your program's port, or use its
	// TLS or tunnel. Dial gets the AdvertiseHost of a member that has one, and otherwise an IP address, each with a
	// port. It also gets those of PeerHosts that DNS does not know, if this member has AdvertiseHost. It must return
	// when its context ends. Each connection begins with the byte 0xE5, with which neither HTTP nor TLS begins.
	// Plain *net.TCPConn connections take the least CPU time. If a tunnel multiplexes the
	// connections with other calls, these delay the whole ring. The daemon cannot tell whether your connections are
	// authenticated, so set ClusterKey if members that no other one lists must join.
	//
	// The daemon closes Streams when it ends, and Start does if it fails. So another Start needs new Streams.
	Streams Streams
	// PeerTLS enables mutual TLS 1.3 between daemons, which needs Transport "tcp" or "both". Set three of its fields:
	// Certificates or GetCertificate for this daemon's certificate, RootCAs for the authorities of all daemons, and
	// ServerName for a DNS name or URI. Every daemon's certificate must have exactly that alternative name, and the key
	// usages serverAuth and clientAuth. Each holder of such a certificate can join the cluster. Names are never
	// compared with addresses. VerifyConnection and VerifyPeerCertificate can refuse further peers.
	PeerTLS *tls.Config

	// Voters are the names of all daemons of the cluster, including this one. All daemons must have the same list.
	//
	// Replicated data needs the list. An update takes effect when more than half of the data's voters have it, so three
	// voters tolerate one failure, and five tolerate two. Of two names, only the first in sorted order votes. Of more
	// than seven, the first seven vote. The list counts only for the bootstrap, which needs all voters and more than
	// half of the names, so a list of two waits for both. Afterwards
	// this field does not change the voters: call Daemon.AddVoter and Daemon.RemoveVoter. During such a change, members
	// may restart with different lists. A daemon whose list differs from the data's logs a warning, and reports that in
	// Daemon.Status.
	//
	// Clients of groups can ask whether they are on the side with more than half of these daemons: see
	// client.WithPrimary.
	Voters []string

	// Join says that the data exists elsewhere. The member needs no Voters, so its settings never need to change.
	// Its peers are only places to look, and may be a Service or a load balancer. While the member is empty, it takes
	// only the data that one of its peers has. For a new cluster, set FirstVoters or call Daemon.Bootstrap once. Call
	// Daemon.AddVoter for each further voter. With Join, the names in Voters count as peers, and none of them becomes
	// a voter by that list.
	Join bool
	// FirstVoters are the names of the members with Join that create the data together if no cluster exists. The
	// peers must resolve to all members, ready or not. The data begins 5 s after each of these addresses has answered,
	// if no member has data. The list has no other effect, so it need not have this member, and never needs a change.
	FirstVoters []string

	// Listen are the TCP addresses for clients in other processes. Port 0 selects a free port: see Daemon.ListenAddrs.
	// Daemon.Open and Daemon.Dial need neither Listen nor Unix.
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
	// certificate. TLS session resumption is always disabled. The port for etcd's clients also takes TLS 1.2, unless
	// MinVersion is higher.
	//
	// TLSRequired refuses clients over TCP without TLS. A ClientAuth that requires certificates implies it, unless
	// EtcdListen has "https://".
	TLS         *tls.Config
	TLSRequired bool

	// AccessRules are the permissions of clients, one rule on each line, such as "deny join group=secret*". The command
	// "evensong help security" describes them. If no rule matches, the request is allowed, or refused with AccessDeny.
	// Without rules, replicated data is only for local clients, the members' hosts, and clients with a certificate.
	// With any rule, replicated data needs a rule that allows it, also for Daemon.Open: "allow read,change uid=1000".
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

	// ClusterKey encrypts and authenticates traffic between daemons. It has 32 random bytes, as 64 hexadecimal digits
	// or in base64: "openssl rand -hex 32" prints one. All daemons need the same key. While you replace a key, write
	// each key on its own line: the first one encrypts, and all decrypt. If ClusterKey and ClusterKeyFile are empty,
	// traffic between daemons is neither encrypted nor authenticated. With peers on other hosts, Start then logs a
	// warning, to slog.Default if Logger is nil.
	ClusterKey string
	// ClusterKeyFile is a file with the same text, in place of ClusterKey. The command "evensong config key" writes it.
	// Only the file's owner may have access to it.
	ClusterKeyFile string

	// TokenTimeout is how long the daemons wait for the ring's token before they form a new ring. It determines how
	// fast they notice a crash. All daemons should use the same value. The minimum is 12 ms. Zero means 250 ms on a
	// local network, and longer times that follow the measured round trips between distant daemons.
	TokenTimeout time.Duration
	// PlainRing makes the daemon send all its packets before it passes the token on. By default it sends some of them
	// afterwards, which is faster.
	PlainRing bool
	// StateDir is the directory in which the daemon keeps the replicated data, and its last ring number. Start creates
	// it. Each daemon needs its own. An update is on the disks of a majority of the voters when its call returns.
	//
	// If empty, the daemon stores nothing, and view IDs can repeat after all daemons have restarted. A voter then
	// serves groups, but refuses updates unless DataInMemory is set.
	StateDir string
	// DataInMemory lets updates succeed without a disk, for tests and caches. The data is lost if most voters stop at
	// the same time. Give all voters the same value.
	DataInMemory bool

	// DataLimit is the size that all replicated data may have, from 1 MiB to 64 GiB. All daemons should have the
	// same value. Zero means a limit that follows the memory of the daemons.
	DataLimit int64

	// AdminSocket lets the commands of "evensong" on this machine find and operate the daemon, for example "evensong
	// status" and "evensong data export". The daemon opens two Unix sockets in RuntimeDir, NAME-PORT.admin and
	// NAME-PORT.client. Only root and the user of this process can use them.
	AdminSocket bool
	// RuntimeDir is the directory of these sockets. Empty means the variable EVENSONG_RUNTIME_DIR, or else the default
	// directory of this user's commands. If you set RuntimeDir, set that variable for the commands.
	RuntimeDir string
	// DangerousMonitor lets operators close sessions, change windows, partition the cluster and terminate the daemon.
	DangerousMonitor bool

	// MaxProcs is the minimum of GOMAXPROCS while the daemon runs. It keeps the daemon responsive while goroutines of
	// your program compute. Zero means three times the current value, and more while the daemon waits for Go's
	// scheduler: up to ten times that value, or 16 if that is more. Other values do not follow the load, and -1 leaves
	// GOMAXPROCS unchanged. If your program sets GOMAXPROCS after Start, that value stays. When the last daemon of the
	// process has ended, GOMAXPROCS returns to its former value. Until then, Go does not adapt a raised value to
	// changes of a container's processor limit. Size your worker pools before Start.
	//
	// If busy goroutines still delay the daemon for seconds, it logs a warning, and stays out while the other members
	// have a quorum. Its program's calls then wait. With a TokenTimeout, it stays in until the token times out.
	//
	// The extra threads can lower the rate of many concurrent updates on a machine without idle cores. Set -1 if your
	// program seldom computes on all processors.
	MaxProcs int

	// Logger receives the daemon's log. Nil means no log. A slow handler loses lines, and does not delay the ring.
	// Without a Logger, the daemon still warns at slog.Default if Voters differs from the data's voters, if
	// ClusterKey is missing, and about the problems of state machines. A state machine waits for the handler when it
	// logs a problem.
	Logger *slog.Logger

	file *file // of Load
}

// Daemon is a running daemon. All methods may be called concurrently.
type Daemon struct {
	host   *setup.Daemon
	exit   exit
	reader advice.Reader // of the results of methods
	logger *slog.Logger  // nil without Config.Logger

	name, cluster string
	expectsData   bool // see Config.expectsData
	isLone        bool // the configuration names no other daemon
}

// Start starts a daemon. It returns when clients can connect. The daemon then looks for its peers. While it dials
// one, or hears one that has not merged, joins and messages wait for up to 5 s, so that no group begins without its
// members. Replicated data does not wait.
//
// Start first waits up to 5 s for the lookup of host names. If ctx ends meanwhile, Start fails.
//
// Call Close when you are done. If ctx ends, the daemon stops as with [Daemon.Close]. It then also waits for the locks
// and leaders of this process that use it through a socket. Call Close in this case, too.
func Start(ctx context.Context, cfg Config) (_ *Daemon, err error) {
	defer func() {
		if err != nil && cfg.Streams != nil {
			_ = cfg.Streams.Close()
		}
	}()
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	h, build, err := cfg.assemble(ctx)
	if err != nil {
		return nil, &wordedError{cfg.reader().Say(err), err}
	}
	switch {
	case cfg.MaxProcs == 0:
		h.MaxProcs = goruntime.AutoProcs
	case cfg.MaxProcs > 0:
		h.MaxProcs = cfg.MaxProcs
	}
	h.BesideProgram = true
	h.Edit(ctx) // tests replace the sockets here
	d := &Daemon{name: h.Name, cluster: h.Cluster, expectsData: cfg.expectsData()}
	if cfg.Logger != nil {
		d.logger = h.Logger
	}
	d.reader = cfg.reader() | advice.Methods
	d.isLone = len(h.Peers.Fixed)+len(h.Peers.Names) == 0
	if d.host, err = setup.Start(h, build); err != nil {
		return nil, &wordedError{cfg.reader().Say(err), err}
	}
	d.watchExit(ctx)
	return d, nil
}

// Name returns the daemon's name, as [Config.Voters] spells it.
func (d *Daemon) Name() string { return d.host.Control().LongName(d.name) }

// Addr returns the address at which the daemon listens for the others, with the port in use.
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
	names := host.Names(members)
	for i := range names {
		names[i] = d.host.Control().LongName(names[i])
	}
	return names, nil
}

// Done returns a channel that is closed when the daemon has ended.
func (d *Daemon) Done() <-chan struct{} { return d.host.Done() }

// Err returns nil while the daemon runs and after a graceful stop. Otherwise it returns the error that ended the
// daemon. An internal fault ends the daemon, but not your program.
func (d *Daemon) Err() error { return d.host.Err() }
