// SPDX-License-Identifier: Apache-2.0

package logging

import "strings"

// The types of events that DebugFlags selects, named as in Spread. DEBUG, MEMORY and SKIPLIST are about the internals
// of Spread, and have no lines here.
const (
	ACM           = "ACM"           // decisions of the access rules
	Configuration = "CONFIGURATION" // settings, and differences between daemons
	DataLink      = "DATA_LINK"     // datagrams that could not be sent
	Events        = "EVENTS"        // the daemon's own scheduling
	Exit          = "EXIT"          // its end
	FlowControl   = "FLOW_CONTROL"  // slow clients
	Groups        = "GROUPS"        // views of groups
	Membership    = "MEMBERSHIP"    // configurations of daemons
	Network       = "NETWORK"       // foreign packets, and streams between daemons
	Print         = "PRINT"         // always written
	Protocol      = "PROTOCOL"      // everything else between daemons
	Security      = "SECURITY"      // authentication, and commands of operators
	Session       = "SESSION"       // connections of clients
	Status        = "STATUS"        // storage and rights of the process
)

// kinds finds the type of a text by its beginning; the first match counts. Texts are constants, so the table is exact:
// a test compares it with all texts in the code.
var kinds = []struct{ prefix, event string }{
	{"starting the daemon", Print},
	{"ready", Print},
	{"stopp", Exit},
	{"the daemon will stop", Exit},
	{"the daemon stopped", Exit},
	{"the daemon shut down", Exit},
	{"clients can connect from", Print},
	{"the port for etcd's clients is open", Print},
	{"the port for etcd's health checks and metrics is open", Print},
	{"the port for etcd's clients is ready", Print},
	{"the port for etcd's clients ", Status},
	{"the store of etcd's clients ", Status},
	{"a client of etcd's port has saved", Security},
	{"cannot write the CPU profile", Print},
	{"the daemon could not start", Exit},

	{"membership ", Membership},
	{"excluding a daemon from the membership", Membership},
	{"configured daemons are missing", Membership},
	{"all configured daemons", Membership},
	{"excluding another daemon that uses this daemon's name", Membership},
	{"this daemon is excluded", Membership},
	{"a daemon did not answer the roll call", Membership},
	{"a daemon answers late", Membership},
	{"this daemon answers late", Membership},
	{"a daemon is slowed by", Membership},
	{"this daemon is slowed by", Membership},
	{"the timers are too short", Membership},
	{"this daemon was late", Membership},
	{"a daemon stalls again and again", Membership},
	{"this daemon stalls again and again", Membership},
	{"a daemon loses packets on most", Membership},
	{"this daemon loses packets on most", Membership},
	{"this daemon is steady again", Membership},
	{"this daemon returns to the membership", Membership},
	{"two daemons use the same name", Membership},
	{"another daemon uses this daemon's name", Membership},
	{"no other daemon uses this daemon's name", Membership},
	{"primary", Membership},
	{"cannot store the ring number", Membership},
	{"ring numbers are near the end", Membership},
	{"excluding a daemon that no file lists", Configuration},
	{"a daemon uses a different", Configuration},
	{"a daemon's configuration file", Configuration},
	{"this daemon's file does not list", Configuration},
	{"another daemon's file does not list", Configuration},
	{"configuration", Configuration},
	{"the file lists several daemons", Configuration},
	{"the service manager", Configuration},
	{"cannot notify the service manager", Configuration},
	{"no configuration file", Configuration},
	{"the address of this daemon", Configuration},
	{"the advertised host name", Configuration},
	{"refusing a daemon of a release", Configuration},
	{"this daemon runs an older release", Configuration},
	{"peers: ", Configuration},
	{"the daemon cannot start yet", Configuration},
	{"cannot create the admin socket", Configuration},
	{"cannot create this Unix socket", Configuration},
	{"reload", Configuration},

	{"client refused by the access rules", ACM},
	{"request refused by the access rules", ACM},
	{"access", ACM},
	{"admin ", Security},
	{"the admin API", Security},
	{"authentication", Security},
	{"the daemon keeps a copy of", Status},
	{"the daemon keeps", Security},
	{"the daemon has switched", Security},
	{"cannot make DaemonUser", Security},
	{"DaemonUser", Security},
	{"datagrams between daemons", Security},
	{"TLS is enabled", Security},
	{"TLS: ", Security},
	{"mutual TLS", Security},

	{"client is reading too slowly", FlowControl},
	{"client has caught up", FlowControl},
	{"client ", Session},
	{"session", Session},
	{"join ", Session},
	{"leave ", Session},
	{"ignored a group message", Groups},
	{"ignored a ", Session},
	{"cannot accept a client", Session},
	{"cannot listen for clients", Session},
	{"cannot start TLS", Session},
	{"the kernel has no memory", FlowControl},
	{"drain", Session},

	{"group ", Groups},
	{"serving groups", Groups},
	{"a daemon violated the protocol", Groups},

	{"ignoring ", Network},
	{"connected to a daemon", Network},
	{"cannot connect to a daemon", Network},
	{"the operating system ", DataLink},
	{"datagrams", DataLink},
	{"dropping datagrams", DataLink},
	{"losing datagrams", DataLink},
	{"the send buffer", DataLink},
	{"the receive buffer", DataLink},
	{"the multicast or broadcast address", DataLink},
	{"cannot use the multicast or broadcast", DataLink},
	{"the daemon is stuck", Events},
	{"the daemon got no CPU time", Events},
	{"GOMAXPROCS is raised", Events},
	{"GOMAXPROCS is lowered", Events},
	{"busy goroutines", Events},
	{"the daemon gets enough CPU time", Events},
	{"the daemons answer ", Events},
	{"suppressed repeated log lines", Events},
	{"cannot write to the state directory", Status},
	{"the daemon can write to its state directory", Status},
	{"the replicated data", Status},
	{"updates of replicated data", Status},
	{"waiting for the replicated data", Status},
	{"the daemons have accepted a recovery", Status},
	{"the removal of a voter", Status},
	{"a daemon keeps other data", Status},
	{"cannot store the addresses of the voters", Status},
	{"the log of the replicated data", Status},
	{"a file of the state directory", Status},
	{"the files of the state directory", Status},
	{"the disk of the state directory", Status},
	{"a daemon has acknowledged updates", Status},
	{"a program has seen an update", Status},
	{"acknowledged updates of the replicated data", Status},
	{"the last daemon was killed", Status},
	{"a daemon makes no progress with its copy", Status},
	{"updates come faster than a daemon copies", Status},
	{"the disk has no space for the updates", Status},
	{"cannot save the replicated data", Status},
	{"cannot write replicated data", Status},
	{"cannot write a snapshot of the replicated data", Status},
	{"writing replicated data", Status},
	{"the daemon can write replicated data", Status},
	{"an internal error has stopped the replicated data", Status},
	{"memory for clients", Status},
	{"cannot share memory with programs", Status},
	{"no state directory", Status},
	{"only daemons on this machine can join", Status},
	{"state directory", Status},
	{"log", Status},
	{"cannot open the log", Status},
	{"cannot reopen the log", Status},
}

// Type returns the type of event of a line, by its text. Unknown texts are about the protocol.
func Type(text string) string {
	for _, k := range kinds {
		if strings.HasPrefix(text, k.prefix) {
			return k.event
		}
	}
	return Protocol
}
