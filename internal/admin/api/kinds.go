// SPDX-License-Identifier: Apache-2.0

package api

import "evensong/internal/proto/advice"

// Level says how serious a problem is, and so where it shows.
type Level string

// The levels of problems.
const (
	Advice  Level = "advice"  // the cluster works, and only doctor shows it
	Warning Level = "warning" // status and the page show it, too
	Outage  Level = "outage"  // a daemon does not serve, so "status --check" fails
	Failure Level = "failure" // doctor fails, too
)

// Fails reports whether a problem of this level fails "status --check".
func (l Level) Fails() bool { return l == Outage || l == Failure }

// A Kind is a kind of problem. Its name begins with its line in a status, up to a slash. Text and Next are its wording
// without details, which the alert rules also have. Next is empty if the remedy depends on the details.
type Kind struct {
	Name       string
	Level      Level
	Text, Next string
}

// Kinds lists all kinds of problems.
var Kinds []Kind

func kind(level Level, name, text, next string) Kind {
	Kinds = append(Kinds, Kind{name, level, text, next})
	return Kinds[len(Kinds)-1]
}

// MoreCPU is the advice about overload.
const MoreCPU = "give the daemons more CPU time: stop other work, or raise the limit of their containers"

const (
	programLog = "follow the advice in the program's log"
	renew      = "replace the certificate's files; the daemon reads them by itself"
	shrink     = "delete entries, or raise DataLimit"
)

var (
	reload      = advice.Command("evensong monitor reload").String()
	testNetwork = "test the network: " + advice.Command("evensong doctor").String()
)

// Problems of daemons and their network.
var (
	KindNotReady   = kind(Outage, "state/not-ready", "not ready", "if this lasts, read its log")
	KindNotPrimary = kind(Outage, "primary/lost", "not in the primary component", "")
	KindTooOld     = kind(Failure, "too old", "daemons of an old release are refused", "")
	KindOlder      = kind(Warning, "older release", "lacks features of the other daemons", "upgrade it")
	KindMissing    = kind(Warning, "missing", "not connected",
		"start it if it is stopped, or read its log. If it runs, "+testNetwork)
	KindCutOff = kind(Warning, "partitioned", "cut off by the partition",
		"to end the partition now, run: "+advice.Command("evensong monitor heal").String())
	KindWrongKey = kind(Warning, "missing/key", "datagrams with a wrong cluster key arrive",
		"find the sender in the log, and give all daemons the same ClusterKeyFile")
	KindFlapping = kind(Warning, "flapping", "stalls again and again, and stays out until it is steady",
		"check whether its host swaps, or limits its CPU time")
	KindLossy = kind(Warning, "lossy", "loses packets on most of its links, and stays out until they work",
		"check the network of its host")
	KindLate        = kind(Warning, "late", "answers late", "")
	KindStarved     = kind(Warning, "overload/starved", "too little CPU time", MoreCPU)
	KindSlowdown    = kind(Warning, "overload", "daemons answer late, so timers are longer", "if this lasts, "+MoreCPU)
	KindShortTimers = kind(Warning, "settings/timers", "the timers are too short for the measured round trips", "")
	KindFar         = kind(Warning, "latency", "has no vote, but each write waits for it",
		"a member that only reads should be a client: stop that daemon, and connect its programs to a voter")
	KindCut      = kind(Warning, "cut", "links carry no packets", "")
	KindNoStream = kind(Warning, "no stream", "cannot connect to a daemon", "")
	KindUnlisted = kind(Warning, "unlisted", "a daemon is not listed", "")
	KindDiffers  = kind(Warning, "differs", "uses a different configuration file", "")
	KindExcluded = kind(Warning, "excluded", "the file does not list a daemon that wants to join",
		"add it to the file of all hosts, and run there: "+reload+
			". If it does not belong to this cluster, stop it")
	KindForeign = kind(Warning, "address", "the host does not have the daemon's address",
		"correct the address in the file, or the daemon's name. Behind NAT, set "+advice.Bind.String())
	KindGroupAddress = kind(Warning, "group address", "the group address does not reach all daemons",
		"permit that address in the firewalls and switches, so that the daemon sends each packet only once")
	KindPacketSize = kind(Warning, "packet size", "long packets get lost", "correct the MTU of the links")
	KindBottleneck = kind(Warning, "bottleneck", "messages wait", "")
	KindSlowDaemon = kind(Warning, "slow/daemon", "delays the others", "check its CPU time and its network")
	KindSlowClient = kind(Warning, "slow/client", "a client does not read", "restart that client")
	KindSetup      = kind(Advice, "setup", "a setting needs a change", "")
)

// Problems of certificates.
var (
	KindExpiring  = kind(Warning, "certificate/expiring", "a certificate or one of its authorities expires soon", renew)
	KindExpired   = kind(Failure, "certificate/expired", "the certificate between daemons has expired", renew)
	KindLapsed    = kind(Warning, "certificate/lapsed", "the certificate for clients has expired", renew)
	KindNotInUse  = kind(Warning, "renewal", "renewed files are not in use", "")
	KindAuthority = kind(Failure, "renewal/authority", "a renewed certificate comes from an unknown authority",
		"get the certificate from an authority in PeerCA, or add its authority to PeerCA at all daemons. "+
			"Until then, do not restart this daemon")
)

// Problems of the replicated data.
var (
	KindWaiting    = kind(Failure, "data/waiting", "updates are waiting", "")
	KindReadOnly   = kind(Failure, "data/read-only", "the replicated data is read-only", "")
	KindAside      = kind(Failure, "data/aside", "the data of a daemon is set aside", "")
	KindFull       = kind(Failure, "data/full", "the replicated data is full, so writes that add data fail", shrink)
	KindNearlyFull = kind(Warning, "data/nearly-full", "the replicated data is nearly full", shrink)
	KindLost       = kind(Failure, "data/lost", "UPDATES MAY BE LOST", "")
	KindImport     = kind(Failure, "data/import", "an unfinished import has closed etcd's keys", "")
	KindDiverged   = kind(Failure, "data/diverged",
		"the replicated data of half of the daemons differs from this replica",
		"find out which is right: evensong help recovery")
	KindDamaged = kind(Failure, "data/damage", "the files of the data are damaged",
		"check the disk, and keep the files. The daemon copies the data when a quorum of healthy voters is connected")
	KindRepaired = kind(Advice, "data/repaired", "the daemon has replaced damaged files of replicated data",
		"check the disk; the log names the files. If the state directory has data.damaged-*, you can remove it")
	KindDiskFails = kind(Failure, "data/disk-fails", "the disk fails", "repair the disk, or free space if it is full")
	KindDiskFull  = kind(Failure, "data/disk-full", "the disk of the state directory is nearly full",
		"free some space, or delete entries")
	KindVoterDisk = kind(Warning, "data/voter-disk", "the disk of a voter has trouble",
		"repair it before you stop another voter")
	KindOutdated = kind(Warning, "data/outdated", "daemons of an older release cannot serve this data", "upgrade them")
	KindLockWait = kind(Warning, "data/lock-wait", "locks wait",
		"wait, because a program may still hold a lock of earlier data")
	KindUpgrade   = kind(Warning, "data/upgrade", "the daemons know a newer data format", "")
	KindTransfer  = kind(Warning, "data copy", "a copy of the data has trouble", "")
	KindVoterList = kind(Warning, "voters/list", "the settings list other voters than the data", "")
	KindVoterGone = kind(Warning, "voters/gone", "voters are not connected", "")
)

// Problems of state machines.
var (
	KindStopped       = kind(Failure, "machine/stopped", "the copy of a state machine has stopped", programLog)
	KindSnapshots     = kind(Failure, "machine/snapshot", "the snapshots of a state machine fail", programLog)
	KindCapacity      = kind(Warning, "machine/capacity", "a state machine is running out of capacity", programLog)
	KindStoreFails    = kind(Failure, "machine/store-fails", "a disk machine fails", "keep all stores")
	KindStoreDegraded = kind(Warning, "machine/store-degraded", "a disk machine is degraded",
		"stop no further member")
	KindOpening = kind(Advice, "machine/opening", "a state machine or its store is not ready yet",
		"wait before you stop another member. If this lasts, "+programLog)
)
