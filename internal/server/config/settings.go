// SPDX-License-Identifier: Apache-2.0

package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/session"
)

// Setting is one row of the reference of all settings. The table in docs/configuration.md, the man page
// evensong.conf(5) and the help of the flags take their texts from here. The texts have no markup.
type Setting struct {
	Group     string // heading under which it stands
	Directive string // keyword in a file; empty: a file cannot set it
	Flag      string // name of the flag without dashes; empty: only a file can set it
	Value     string // stands for the value in the help of the flag, such as DURATION
	Default   string // value without the setting
	Change    string // when a running daemon takes over another value: OnReload, ForNewClients, OnRestart
	Effect    string // what it does, with the unit and range, and when to change it; ends with a period

	field func(*Config) field // nil: the directive is a block of its own
}

// When a running daemon takes over another value.
const (
	OnReload      = "reload"
	ForNewClients = "reload, for new clients"
	OnRestart     = "restart"
)

// Variable is the name of the environment variable; empty: there is none.
func (s Setting) Variable() string {
	if s.Flag == "" {
		return ""
	}
	return EnvPrefix + strings.ToUpper(strings.ReplaceAll(s.Flag, "-", "_"))
}

// HasEffect reports whether the setting does anything. Some directives are accepted only so that existing files can be
// read.
func (s Setting) HasEffect() bool { return s.Change != "" }

// key identifies the setting among the origins of a Config.
func (s Setting) key() string { return cmp.Or(s.Directive, s.Flag) }

// reportKey is the name in a Report. There, settings for operators have the names of their flags.
func (s Setting) reportKey() string {
	if strings.HasPrefix(s.Directive, "Admin") {
		return s.Flag
	}
	return s.key()
}

// restart reports whether a running daemon cannot change the setting. A program that opens the log can change all of
// it.
func (s Setting) restart() bool {
	return s.Change == OnRestart || s.Group == "Log" && s.Directive != "EventPriority"
}

// usage is the help of the flag. It begins in lower case, unless its first word is a name.
func (s Setting) usage() string {
	first, rest, _ := strings.Cut(strings.TrimSuffix(s.Effect, "."), " ")
	if first != "Unix" && first[1:] == strings.ToLower(first[1:]) {
		first = strings.ToLower(first)
	}
	return first + " " + rest + " (default: " + s.Default + ")"
}

// Settings lists all settings in the order of the reference, one group after the other.
func Settings() []Setting { return slices.Clone(settings) }

// noEffect is the text about directives that Evensong ignores.
const noEffect = "Evensong ignores this setting of the Spread toolkit."

var settings = []Setting{
	{"Daemon", "", "name", "NAME", "the daemon in the file with this machine's host name or address", OnRestart,
		"Name of this daemon, at most 253 characters. A name above 19 characters gets a short form. " +
			"Set it if several daemons run on one machine.",
		func(c *Config) field { return text(&c.Local.Name, checkDaemonName) }},
	{"Daemon", "", "cluster", "NAME", "empty", OnRestart,
		"Name of the cluster, at most 63 bytes. Must be the same on all daemons: they ignore other clusters.",
		func(c *Config) field { return text(&c.Cluster, checkClusterName) }},
	{"Daemon", "", "peer", "[NAME=]HOST[:PORT]", "none", OnRestart,
		"Addresses of the other daemons, in place of a file. PrimaryRule needs their names.",
		func(c *Config) field { return list("", c.setPeers, nil) }},
	{"Daemon", "PrimaryRule", "primary-rule", "RULE", "none", OnReload,
		"Rule for the primary membership: majority or none. With majority, the membership needs more than half of all daemons. Must be the same on all daemons.",
		func(c *Config) field { return word(&c.Primary, PrimaryMajority, PrimaryNone) }},
	{"Daemon", "", "state-dir", "DIR", "none", OnRestart,
		"Directory for data that must survive a restart: ring numbers and replicated data. Set it on every daemon.",
		func(c *Config) field { return path(&c.Local.StateDir) }},
	{"Daemon", "DaemonUser", "user", "NAME", "stay root", OnRestart,
		"User that the daemon switches to after opening its sockets, if root starts it.",
		func(c *Config) field { return identity(&c.Local.User) }},
	{"Daemon", "DaemonGroup", "group", "NAME", "the group of DaemonUser", OnRestart,
		"Group that the daemon switches to, if root starts it.",
		func(c *Config) field { return identity(&c.Local.Group) }},

	{"Addresses", "", "bind", "ADDRESS[:PORT]", "interfaces in the file, else all addresses. A daemon with a loopback address uses only that address", OnRestart,
		"Local addresses for traffic between daemons. Other daemons use the first one. The default port is 4803, even with a file.",
		func(c *Config) field { return list("", c.setBind, func() []string { return texts(c.Local.Bind) }) }},
	{"Addresses", "Transport", "transport", "WORD", "udp", OnRestart,
		"How daemons reach each other: udp or tcp. Set both while a running cluster switches.",
		func(c *Config) field { return word(&c.Peering.Transport, TransportUDP, TransportTCP, TransportBoth) }},
	{"Addresses", "Advertise", "advertise", "HOST[:PORT]", "the daemon's address in the file, else that of --bind",
		OnRestart, "Host name at which the other daemons find this one. They remember it, so its IP address may change. " +
			"On TCP, an IP address also works, such as that of a proxy.",
		func(c *Config) field { return advertised(&c.Peering) }},
	{"Addresses", "", "listen", "HOST:PORT", "interfaces in the file, else all addresses. Without a file and peers, only this machine can connect", OnRestart,
		"TCP addresses for clients. Port 0 takes any free port. Set 127.0.0.1:4803 to admit only this machine.",
		func(c *Config) field { return list("", c.setListen, func() []string { return c.Local.Listen }) }},
	{"Addresses", "SocketPortReuse", "", "", "auto", OnRestart,
		"Let a restarted daemon reuse its TCP port at once (SO_REUSEADDR): auto, on or off. auto means on.",
		func(c *Config) field { return choice(&c.Local.SocketPortReuse, "auto", "on", "off") }},
	{"Addresses", "ActiveIPVersion", "", "", "IPv4, or IPv6 if a host has no IPv4 address", OnReload,
		"IP version for host names in the file: IPv4 or IPv6.",
		func(c *Config) field { return ipVersion(&c.IPVersion) }},
	{"Addresses", "", "unix-socket", "PATH", "/tmp/PORT, and PORT in the runtime directory if you set one", OnRestart,
		"Unix sockets for clients. The value none disables them. PORT is the TCP port for clients.",
		func(c *Config) field { return socketPaths(c) }},
	{"Addresses", "UnixSocketMode", "unix-mode", "OCTAL", "0666", OnRestart,
		"Permissions of the Unix sockets for clients, 0200 to 0777. Users with write permission can connect.",
		func(c *Config) field { return permissions(&c.Local.UnixMode) }},
	{"Addresses", "UnixSocketGroup", "unix-group", "GROUP", "the daemon's group", OnRestart,
		"Group of the Unix sockets for clients, a name or a number. Needs UnixSocketMode.",
		func(c *Config) field { return path(&c.Local.UnixGroup) }},
	{"Addresses", "RuntimeDir", "runtime-dir", "DIR",
		"$XDG_RUNTIME_DIR/evensong. Without XDG_RUNTIME_DIR: /run/evensong (Linux, root and its owner), else evensong-UID in the temporary directory", OnRestart,
		"Directory for sockets. Set the same --runtime-dir for operator commands such as evensong status: they do not read the file.",
		func(c *Config) field { return path(&c.Local.RuntimeDir) }},

	{"Security between daemons", "ClusterKeyFile", "cluster-key-file", "FILE", "none", "reload; restart for the first key",
		"File with the key that encrypts and authenticates traffic between daemons. Set it if other machines can reach the network.",
		func(c *Config) field { return path(&c.Local.KeyFile) }},
	{"Security between daemons", "PeerCA", "peer-ca", "FILE", "none", "reload; restart for the first file",
		"File with the authorities that sign the daemons' certificates. Enables mutual TLS on TCP.",
		func(c *Config) field { return path(&c.Peering.CAFile) }},
	{"Security between daemons", "PeerCertificate", "peer-certificate", "FILE", "none", OnReload,
		"This daemon's certificate chain for mutual TLS, in PEM.",
		func(c *Config) field { return path(&c.Peering.CertFile) }},
	{"Security between daemons", "PeerKey", "peer-key", "FILE", "none", OnReload,
		"Private key of PeerCertificate, without a passphrase.",
		func(c *Config) field { return path(&c.Peering.KeyFile) }},
	{"Security between daemons", "PeerName", "peer-name", "NAME", "none", OnReload,
		"DNS name or URI that only the daemons' certificates have as an alternative name.",
		func(c *Config) field { return text(&c.Peering.Name, checkPeerName) }},

	{"Timers", "TokenTimeout", "token-timeout", "DURATION", "250 ms, more at a distance; 2 s with WAN", OnReload,
		"Time without a token after which the daemons assume a failure. Raise it if healthy daemons leave the membership. Should be the same on all daemons.",
		func(c *Config) field { return duration(&c.Timers.TokenTimeout, time.Millisecond) }},
	{"Timers", "FastExclusion", "fast-exclusion", "WORD", "auto", OnReload,
		"Exclude a hung daemon long before TokenTimeout, in clusters of 3 to 16: auto, on or off. " +
			"auto does so only if no group view changes. off at one daemon turns it off for all.",
		func(c *Config) field { return choice(&c.Timers.FastExclusion, "auto", "on", "off") }},
	{"Timers", "TimerProfile", "timer-profile", "PROFILE", "auto", OnReload,
		"auto lets the timers follow the measured round trips, unless a timer is set. " +
			"LAN and WAN select fixed defaults for a local or a wide-area network.",
		func(c *Config) field { return choice(&c.Timers.Profile, "auto", "LAN", "WAN") }},
	{"Timers", "WideAreaNetwork", "", "", "unset", OnReload,
		"TimerProfile in files for Spread 5: yes means WAN, no means LAN.",
		func(c *Config) field { return wideArea(&c.Timers.Profile) }},
	{"Timers", "HurryTimeout", "", "", "TokenTimeout / 10", OnReload,
		"Time after which a daemon retransmits the token.",
		func(c *Config) field { return duration(&c.Timers.Hurry, time.Millisecond) }},
	{"Timers", "JoinTimeout", "", "", "TokenTimeout / 12", OnReload,
		"Maximum interval between messages while daemons agree on a membership.",
		func(c *Config) field { return duration(&c.Timers.Join, time.Millisecond) }},
	{"Timers", "GatherTimeout", "", "", "TokenTimeout × 2/5", OnReload,
		"Time to wait for missing daemons while a new membership forms.",
		func(c *Config) field { return duration(&c.Timers.Gather, time.Millisecond) }},
	{"Timers", "FormTimeout", "", "", "TokenTimeout × 2/5", OnReload,
		"Maximum time to form the new ring. Each daemon adds TokenTimeout / 25.",
		func(c *Config) field { return duration(&c.Timers.Form, time.Millisecond) }},
	{"Timers", "LookupTimeout", "lookup-timeout", "DURATION", "TokenTimeout × 4/5", OnReload,
		"Interval at which a ring looks for missing daemons.",
		func(c *Config) field { return duration(&c.Timers.Lookup, time.Millisecond) }},

	{"Ring", "Window", "window", "PACKETS", "tuned", OnReload,
		"Maximum number of packets that all daemons together send in a token round, 1 to 999999.",
		func(c *Config) field { return number(&c.Ring.Global, 1, maxWindow) }},
	{"Ring", "PersonalWindow", "personal-window", "PACKETS", "tuned", OnReload,
		"Maximum number of packets that one daemon sends in a token round, 1 to 999999, at most Window.",
		func(c *Config) field { return number(&c.Ring.Personal, 1, maxWindow) }},
	{"Ring", "AcceleratedWindow", "accelerated-window", "PACKETS", "tuned", OnReload,
		"Maximum number of packets that a daemon sends after passing the token on, 0 to 999999, at most PersonalWindow. 0 disables AcceleratedRing.",
		func(c *Config) field { return number(&c.Ring.AcceleratedWindow, 0, maxWindow) }},
	{"Ring", "AcceleratedRing", "accelerated-ring", "BOOL",
		"true", OnReload,
		"Pass the token on before sending the last packets. Should be the same on all daemons: the first member decides when the membership changes.",
		func(c *Config) field { return ringVariant(c) }},
	{"Ring", "PacketBytes", "packet-bytes", "BYTES", "1472, or more if all daemons receive larger datagrams", OnRestart,
		"Maximum datagram size, 512 to 65507. Set 8972 if the whole network supports frames of 9000 bytes. Should be the same on all daemons.",
		func(c *Config) field { return number(&c.Ring.PacketBytes, minPacket, packet.MaxDatagram) }},
	{"Ring", "DatagramPath", "datagram-path", "PATH", "auto", OnRestart,
		"How many datagrams one system call sends: auto, segment (Linux 5.0 or later), batch (Linux) or single. Try batch if a network card drops long bursts.",
		func(c *Config) field { return word(&c.Local.DatagramPath, "auto", "segment", "batch", "single") }},

	{"Replicated data", "DataVoters", "data-voters", "NAME", "all daemons of the file, at most seven. With two daemons, only the first. Without a file, none", OnRestart,
		"Initial voters for the replicated data: 1 to 7 daemon names, in braces. More than half of them are a quorum. Must be the same on all daemons. To change the voters later: evensong data voters.",
		func(c *Config) field { return voterList(&c.Data.Voters, "DataVoters", 1) }},
	{"Replicated data", "Join", "join", "HOST[:PORT]", "false", OnRestart,
		"Take the data from the cluster at this address, or with true from a peer. A file takes only true or false. " +
			"The daemon needs no DataVoters. To create a new cluster: FirstVoters, or evensong data bootstrap.",
		func(c *Config) field { return joined(c) }},
	{"Replicated data", "FirstVoters", "first-voters", "NAME", "none", OnRestart,
		"With Join: 1 to 7 daemons that create the data together if no cluster exists. The join address must " +
			"resolve to all members. The list needs no change when the voters change.",
		func(c *Config) field { return voterList(&c.Data.FirstVoters, "FirstVoters", 0) }},
	{"Replicated data", "DataDurability", "data-durability", "WORD", "disk", OnRestart,
		"Where voters store updates: disk or memory. With disk, completed updates survive a power failure, and a voter without --state-dir refuses updates. memory is faster. Must be the same on all daemons.",
		func(c *Config) field { return word(&c.Data.Durability, DataDisk, DataMemory) }},
	{"Replicated data", "DataLimit", "data-limit", "BYTES",
		"the value of another daemon, or up to 1/4 of the smallest memory, at most 2GiB", OnReload,
		"Maximum size of all replicated data, 1MiB to 64GiB. A daemon needs four times the data in memory, or " +
			"five times with a full history for etcd's clients. The value read last applies to all daemons, so " +
			"use the same everywhere.",
		func(c *Config) field { return size(&c.Data.Limit, "1MiB", "64GiB") }},
	{"Replicated data", "EtcdListen", "etcd-listen", "HOST:PORT", "none", OnRestart,
		"Addresses for etcd's clients, such as :2379. Write https://:2379 for TLS.",
		func(c *Config) field { return etcdAddresses(&c.Etcd.Listen, `"https://:2379,http://127.0.0.1:2379"`) }},
	{"Replicated data", "EtcdMetricsListen", "etcd-metrics-listen", "HOST:PORT", "none", OnRestart,
		"Addresses that serve only etcd's health checks and metrics, such as :2381.",
		func(c *Config) field { return etcdAddresses(&c.Etcd.MetricsListen, `"http://:2381"`) }},
	{"Replicated data", "EtcdAdvertise", "etcd-advertise", "URL", "EtcdListen, with the daemon's address", OnRestart,
		"This daemon's URL in etcd's member list.",
		func(c *Config) field { return text(&c.Etcd.Advertise, checkEtcdAdvertise) }},
	{"Replicated data", "EtcdReads", "etcd-reads", "WORD", "majority", OnRestart,
		"Read mode for etcd's clients: majority (quorum reads) or lease (faster, but needs bounded clock drift).",
		func(c *Config) field { return word(&c.Etcd.Reads, EtcdByMajority, EtcdByLease) }},
	{"Replicated data", "EtcdProgressInterval", "etcd-progress-interval", "DURATION", "5 s", OnReload,
		"Time between two progress notices for an idle watcher of etcd's clients that asks for them, 100 ms to 1 h.",
		func(c *Config) field { return duration(&c.Etcd.Progress, leastEtcdProgress) }},
	{"Replicated data", "EtcdTokenTimeout", "etcd-token-timeout", "DURATION", "5 min", OnReload,
		"Time after which the unused token of a login at etcd's port expires, 1 s to 7 days.",
		func(c *Config) field { return durationUpTo(&c.Etcd.TokenTime, time.Second, longestEtcdToken) }},
	{"Replicated data", "EtcdMaxRequestBytes", "etcd-max-request-bytes", "BYTES", "1.5 MiB", OnReload,
		"Maximum size of a write at etcd's port, 1 KiB to 10 MiB.",
		func(c *Config) field { return size(&c.Etcd.RequestBytes, "1KiB", "10MiB") }},
	{"Replicated data", "EtcdMaxTxnOps", "etcd-max-txn-ops", "NUMBER", "128", OnReload,
		"Maximum number of operations in each list of an etcd transaction, 1 to 10000.",
		func(c *Config) field { return number(&c.Etcd.TxnOps, 1, data.MaxTxnOps) }},

	{"Clients", "", "max-clients", "CLIENTS", "20000, or fewer if the limit of open files is lower", OnRestart,
		"Maximum number of connected clients.",
		func(c *Config) field { return number(&c.Sessions.Limit, 1, 10_000_000) }},
	{"Clients", "ClientTimeout", "client-timeout", "DURATION", "2 min", OnRestart,
		"Time after which the daemon disconnects a TCP client whose machine does not answer, 5 s to 1 h.",
		func(c *Config) field { return duration(&c.Sessions.Timeout, minClientTimeout) }},
	{"Clients", "", "client-bytes", "BYTES", "8MiB", OnRestart,
		"Queue size above which a client counts as slow. Units: KiB, MiB, GiB.",
		func(c *Config) field { return size(&c.Sessions.ByteBudget, leastQueue, mostQueue) }},
	{"Clients", "", "client-hard-bytes", "BYTES", "eight times --client-bytes", OnRestart,
		"Disconnect a client when its queue reaches this size, even if the client reads.",
		func(c *Config) field { return size(&c.Sessions.HardBytes, leastQueue, mostQueue) }},
	{"Clients", "", "all-client-bytes", "BYTES", "512MiB, or a quarter of the memory", OnRestart,
		"Maximum total size of all client queues.",
		func(c *Config) field { return size(&c.Sessions.TotalBytes, leastQueue, mostQueue) }},
	{"Clients", "", "slow-client", "POLICY", "close", OnRestart,
		"Policy for a slow client that still reads: close, block or drop. block pauses all groups on all daemons.",
		func(c *Config) field { return word(&c.Sessions.SlowPolicy, session.Policies()...) }},
	{"Clients", "", "slow-client-stall", "DURATION", "10s", OnRestart,
		"Disconnect a slow client that reads nothing for this time.",
		func(c *Config) field { return duration(&c.Sessions.Stall, time.Millisecond) }},
	{"Clients", "", "slow-client-wait", "DURATION", "10s", OnRestart,
		"With --slow-client block: disconnect a client that has been slow for this time.",
		func(c *Config) field { return duration(&c.Sessions.Wait, time.Millisecond) }},
	{"Clients", "", "max-message", "BYTES", "16MiB", OnRestart,
		"Maximum message size for clients that use the Evensong protocol, up to 64MiB and half of --all-client-bytes.",
		func(c *Config) field { return size(&c.Sessions.MessageBytes, leastQueue, "64MiB") }},
	{"Clients", "MaxSessionMessages", "max-session-messages", "MESSAGES", "no limit", ForNewClients,
		"Disconnect a client when its queue has this number of messages, 0 to 2147483647. 0 means no limit.",
		func(c *Config) field { return messageLimit(&c.Sessions.MaxMessages) }},

	{"Access", "AllowedAuthMethods", "allowed-auth", "METHOD", "NULL", ForNewClients,
		"Authentication methods that a client may choose: NULL, IP, PWORD.",
		func(c *Config) field { return methods(&c.Auth.Allowed) }},
	{"Access", "RequiredAuthMethods", "required-auth", "METHOD", "none", ForNewClients,
		"Methods that every client must pass. Needs AllowedAuthMethods.",
		func(c *Config) field { return methods(&c.Auth.Required) }},
	{"Access", "AccessIPFile", "access-ip", "FILE", "spread.access_ip in the working directory, else in /etc", ForNewClients,
		"Networks for the method IP.",
		func(c *Config) field { return path(&c.Auth.NetworksFile) }},
	{"Access", "AccessPasswordFile", "access-pword", "FILE", "spread.access_pword in the working directory, else in /etc", ForNewClients,
		"Users and password hashes for the method PWORD. A removed user loses its sessions.",
		func(c *Config) field { return path(&c.Auth.PasswordsFile) }},
	{"Access", "AccessRules", "", "", "none", OnReload,
		"Permissions of clients: one rule per line, in braces.", nil},
	{"Access", "AccessRulesFile", "access-rules", "FILE", "none", OnReload,
		"File with access rules, without braces. As a flag, it replaces AccessRules.",
		func(c *Config) field { return rulesFile(c) }},
	{"Access", "AccessControlPolicy", "access-policy", "POLICY", "PERMIT", OnReload,
		"Policy if no access rule matches: PERMIT or DENY.",
		func(c *Config) field { return word(&c.Auth.Policy, policyPermit, policyDeny) }},

	{"TLS", "TLSCertificate", "tls-certificate", "FILE", "none", ForNewClients,
		"The daemon's certificate in PEM, followed by intermediate certificates. Enables TLS for TCP clients.",
		func(c *Config) field { return path(&c.TLS.CertFile) }},
	{"TLS", "TLSKey", "tls-key", "FILE", "none", ForNewClients,
		"Private key of TLSCertificate, without a passphrase.",
		func(c *Config) field { return path(&c.TLS.KeyFile) }},
	{"TLS", "TLSRequired", "tls-required", "BOOL", "true if TLSClientCA requires certificates and EtcdListen has no https://, else false", ForNewClients,
		"Refuse TCP clients without TLS.",
		func(c *Config) field { return boolean(&c.TLS.Required) }},
	{"TLS", "TLSClientCA", "tls-client-ca", "FILE", "none", OnReload,
		"File with the certificate authorities that sign client certificates.",
		func(c *Config) field { return path(&c.TLS.ClientCAFile) }},
	{"TLS", "TLSClientAuth", "tls-client-auth", "WORD", "required", OnReload,
		"Whether client certificates are required or optional. Needs TLSClientCA.",
		func(c *Config) field { return word(&c.TLS.ClientAuth, clientAuthRequired, clientAuthOptional) }},

	{"Operators", "", "admin-socket", "PATH", "NAME-PORT.admin in the runtime directory", OnRestart,
		"Unix socket for operators. The value none disables it. PORT is the port between daemons.",
		func(c *Config) field { return text(&c.Admin.Socket, checkAdminSocket) }},
	{"Operators", "AdminListen", "admin-listen", "HOST:PORT", "none", OnRestart,
		"TCP addresses for operators. Needs --admin-token-file.",
		func(c *Config) field {
			return list(`"10.0.0.1:4899"`, c.setAdminListen, func() []string { return c.Admin.Listen })
		}},
	{"Operators", "AdminTokenFile", "admin-token-file", "FILE", "none", OnRestart,
		"File with the tokens of operators who use TCP, readable only by its owner.",
		func(c *Config) field { return path(&c.Admin.TokenFile) }},
	{"Operators", "AdminCertificate", "admin-cert", "FILE", "none", OnRestart,
		"The daemon's certificate for --admin-listen, in PEM. Without it, other machines on the network can read the tokens.",
		func(c *Config) field { return path(&c.Admin.CertFile) }},
	{"Operators", "AdminKey", "admin-key", "FILE", "none", OnRestart,
		"Private key of --admin-cert.",
		func(c *Config) field { return path(&c.Admin.KeyFile) }},
	{"Operators", "", "admin-peer", "NAME=HOST:PORT", "none", OnRestart,
		"Admin address of another daemon, for operator commands that ask all daemons.",
		func(c *Config) field { return list("", c.setAdminPeers, c.adminPeers) }},
	{"Operators", "DangerousMonitor", "dangerous-monitor", "BOOL", "false", OnReload,
		"Let operators partition and stop daemons, change windows and close sessions.",
		func(c *Config) field { return boolean(&c.DangerousMonitor) }},

	{"Log", "EventLogFile", "log-file", "FILE", "standard error", OnReload,
		"File to which the daemon appends its log. %h is replaced by the host name.",
		func(c *Config) field { return path(&c.Log.File) }},
	{"Log", "EventPriority", "log-level", "LEVEL", "INFO", OnReload,
		"Lowest level to log: pDEBUG, INFO, WARNING, ERROR, CRITICAL or FATAL. The flag takes debug, info, warn or error.",
		func(c *Config) field { return logLevel(&c.Log.Priority) }},
	{"Log", "DebugFlags", "", "", "ALL", OnReload,
		"Types of events to log: { ALL !SESSION } logs all but SESSION. Errors are always logged. Types: " + strings.Join(eventTypes, " ") + ".",
		func(c *Config) field { return eventFlags(&c.Log.Flags) }},
	{"Log", "EventTimeStamp", "", "", "unset", OnReload,
		"Write log lines as text that begins with the time. The optional value is a strftime format.",
		func(c *Config) field { return timeStamp(&c.Log) }},
	{"Log", "EventPreciseTimeStamp", "", "", "unset", OnReload,
		"Write log lines as text that begins with the time in microseconds. Needs no value.",
		func(c *Config) field { return preciseTimeStamp(&c.Log) }},

	{"Without effect", "AliveTimeout", "", "", "", "", noEffect,
		func(c *Config) field { return duration(&c.Timers.Alive, time.Millisecond) }},
	{"Without effect", "SegTimeout", "", "", "", "", noEffect,
		func(c *Config) field { return duration(&c.Timers.Seg, time.Millisecond) }},
	{"Without effect", "RepTimeout", "", "", "", "", noEffect,
		func(c *Config) field { return duration(&c.Timers.Rep, time.Millisecond) }},
	{"Without effect", "DebugInitialSequence", "", "", "", "", noEffect,
		func(c *Config) field { return field{alone: true, set: func(*given) {}} }},
	{"Without effect", "LinkProtocol", "", "", "", "", noEffect,
		func(c *Config) field { return ignored(word(new(string), "Hop", "TcpHop")) }},
	{"Without effect", matrixKeyword, "", "", "", "", noEffect, nil},
}

// settingOf is the setting with a directive, flag or variable of that name.
func settingOf(name string) (s Setting, ok bool) {
	i := slices.IndexFunc(settings, func(s Setting) bool { return name != "" && (s.Directive == name || s.Flag == name) })
	if i < 0 {
		return s, false
	}
	return settings[i], true
}

// keywords are the words that can begin a directive, sorted.
var keywords = func() []string {
	words := []string{segmentKeyword}
	for _, s := range settings {
		if s.Directive != "" {
			words = append(words, s.Directive)
		}
	}
	slices.Sort(words)
	return words
}()

func isKeyword(word string) bool {
	_, ok := slices.BinarySearch(keywords, word)
	return ok
}

// Table is the reference as a Markdown table, with all names of a setting in its first column.
func Table() string {
	var b strings.Builder
	b.WriteString("| directive, flag, variable | default | change takes | effect |\n| --- | --- | --- | --- |\n")
	var names []string
	for i, s := range settings {
		for _, name := range []string{s.Directive, prefixed("--", s.Flag), s.Variable()} {
			if name != "" {
				names = append(names, "`"+name+"`")
			}
		}
		if !s.HasEffect() && i+1 < len(settings) && !settings[i+1].HasEffect() {
			continue // all of them share a row
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s |\n", strings.Join(names, "<br>"), s.Default, s.Change, s.Effect)
		names = nil
	}
	return b.String()
}

// prefixed is s behind prefix, or nothing for nothing.
func prefixed(prefix, s string) string {
	if s == "" {
		return ""
	}
	return prefix + s
}
