// SPDX-License-Identifier: Apache-2.0

package config

import "strings"

// etcdFlags has the advice for each flag of etcd's server. A name that ends with * is a prefix. The first match
// counts. A test compares the table with etcd 3.7.
var etcdFlags = []struct{ names, advice string }{
	{"name", "use --name"},
	{"config-file", `use --config, with a file in Evensong's format; see "evensong help configuration"`},
	{"data-dir", "use --state-dir, with a directory of its own"},
	{"wal-dir", "use --state-dir, which has both the log and the snapshots"},
	{"listen-client-urls listen-client-http-urls", "use --etcd-listen, whose addresses serve both gRPC and JSON"},
	{"advertise-client-urls", "use --etcd-advertise with one URL, or omit it to announce the daemon's address"},
	{"listen-peer-urls", "use --bind with an IP address; daemons use port 4803"},
	{"initial-advertise-peer-urls", "omit it; other daemons find this one by their --peer"},
	{"initial-cluster", "use --peer NAME=HOST for each daemon, and --data-voters with their names"},
	{"initial-cluster-state", `omit it; a daemon joins by itself, and votes after "evensong data voters add"`},
	{"initial-cluster-token", "use --cluster"},
	{"discovery*", "use --peer with a host name that has the addresses of all daemons, and --data-voters"},
	{"force-new-cluster", `start the daemon without it, and run "evensong data recover"`},
	{"strict-reconfig-check max-learners", `omit it; see "evensong data voters --help"`},
	{"heartbeat-interval election-timeout", "use --token-timeout, from which the other timers follow"},
	{"pre-vote initial-election-tick-advance raft-*", "omit it; the daemons elect no leader"},

	{"quota-backend-bytes", "use --data-limit; each daemon needs up to five times as much memory"},
	{"auto-compaction-* compaction-*", "omit it; the history compacts itself above a quarter of --data-limit"},
	{"snapshot-count snapshot-catchup-entries max-snapshots max-wals",
		"omit it; the daemon writes snapshots and shortens its log by itself"},
	{"backend-* bootstrap-defrag-threshold-megabytes memory-mlock",
		"omit it; the data is in memory, and has no database file"},
	{"unsafe-no-fsync", "use --data-durability memory"},
	{"corrupt-check-time compact-hash-check-* initial-corrupt-check",
		`omit it; the daemons compare their data by themselves, and "evensong doctor" reports a difference`},
	{"max-request-bytes", "use --etcd-max-request-bytes, with at most 10MiB"},
	{"max-txn-ops", "use --etcd-max-txn-ops, with at most 10000"},
	{"max-concurrent-streams", `omit it; this limit is fixed, see "evensong help limits"`},
	{"watch-progress-notify-interval", "use --etcd-progress-interval"},
	{"grpc-keepalive-*", "omit it; clients may ping every 5 s, and the daemon detects dead ones by TCP keepalive"},
	{"socket-reuse-*", "omit it; a daemon can bind its ports again at once"},
	{"enable-grpc-gateway", "omit it; --etcd-listen always serves JSON"},
	{"enable-v2 v2-deprecation proxy*", "omit it; Evensong serves only API v3"},
	{"downgrade-check-time", `omit it; see "evensong help upgrade"`},
	{"feature-gates", "omit it; Evensong has no feature gates"},

	{"cert-file", "use --tls-certificate, and https:// in --etcd-listen"},
	{"key-file", "use --tls-key"},
	{"trusted-ca-file", "use --tls-client-ca"},
	{"client-cert-auth", "use --tls-client-ca, which makes certificates required"},
	{"client-cert-allowed-hostname client-crl-file",
		`use --access-rules, which allow or deny certificates by name; see "evensong help security"`},
	{"client-cert-file client-key-file", "omit it; the daemon never connects to its own port"},
	{"auto-tls self-signed-cert-validity",
		`use --tls-certificate and --tls-key; "evensong help security" shows how to make them`},
	{"cipher-suites tls-min-version tls-max-version",
		"omit it; the port takes TLS 1.3, and TLS 1.2 with ECDHE and AES-GCM or ChaCha20-Poly1305"},
	{"peer-cert-* peer-key-file peer-client-* peer-trusted-ca-file peer-auto-tls peer-crl-file peer-skip-*",
		`use --cluster-key-file with a key from "evensong config key". For mutual TLS, use --transport tcp with ` +
			"--peer-ca, --peer-certificate, --peer-key and --peer-name"},
	{"cors host-whitelist", "omit it; the port refuses foreign web pages, and programs can use any host name"},
	{"auth-token-ttl", "use --etcd-token-timeout"},
	{"auth-token bcrypt-cost", `omit it; tokens and hashes have one form, see "evensong help security"`},

	{"listen-metrics-urls", "use --etcd-metrics-listen, whose addresses serve health checks and metrics, but no keys"},
	{"metrics", `omit it; see "evensong help metrics"`},
	{"log-level debug", "use --log-level"},
	{"log-outputs", "use --log-file; without it, the log goes to standard error"},
	{"logger log-format", "omit it; the log is in JSON, or text on a terminal"},
	{"enable-log-rotation log-rotation-config-json", "use logrotate; SIGHUP makes the daemon open --log-file again"},
	{"warning-*", `omit it; the log has no line for a slow request, see "evensong help metrics"`},
	{"enable-pprof enable-distributed-tracing distributed-tracing-*",
		`omit it; Evensong has neither profiles by HTTP nor traces, see "evensong help metrics"`},
}

// EtcdFlagAdvice names the counterpart of a flag of etcd's server, or says why it needs none. The result is empty if
// etcd has no such flag.
func EtcdFlagAdvice(flag string) string {
	flag, isExperimental := strings.CutPrefix(flag, "experimental-") // as etcd 3.4 and 3.5 call many of them
	for _, row := range etcdFlags {
		for name := range strings.FieldsSeq(row.names) {
			prefix, isFamily := strings.CutSuffix(name, "*")
			if flag == name || isFamily && strings.HasPrefix(flag, prefix) {
				return row.advice
			}
		}
	}
	if isExperimental {
		return "omit it; Evensong has no such experiment"
	}
	return ""
}

// etcdVariableAdvice is EtcdFlagAdvice for the name of an environment variable.
func etcdVariableAdvice(name string) string {
	flag, isEtcd := strings.CutPrefix(name, "ETCD_")
	if !isEtcd {
		return ""
	}
	return EtcdFlagAdvice(strings.ToLower(strings.ReplaceAll(flag, "_", "-")))
}

// EtcdVariables warns of the environment variables that configure etcd's server. environ has the form of os.Environ.
// They are no errors, because a host or a pod may have them for an etcd beside the daemon.
func EtcdVariables(environ []string) (problems []Problem) {
	for _, v := range environ {
		name, value, _ := strings.Cut(v, "=")
		advice := etcdVariableAdvice(name)
		if value != "" && advice != "" {
			text := "Evensong ignores etcd's variables"
			problems = append(problems, Problem{File: printable(name), Severity: Warning, Text: text, Hint: advice})
		}
	}
	return problems
}
