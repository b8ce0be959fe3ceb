// SPDX-License-Identifier: Apache-2.0

package advice

var (
	sameKey = field("give all daemons the same --cluster-key-file", "give all members the same Config.ClusterKey")
	peers   = field("--peer", "Config.PeerHosts")
)

// AdmitIt is the remedy at a daemon that refuses an unlisted one.
func AdmitIt() Text {
	return Textf("if it belongs to this cluster, %s, or restart one member with that daemon's address in %s. "+
		"Otherwise stop it", sameKey, peers)
}

// GetAdmitted is the remedy at the refused daemon, which cannot tell whether the other one has a file.
func GetAdmitted() Text {
	return Textf("%s, or add this daemon's address to %s or to the file of a running member. "+
		"If this daemon was removed, stop it", sameKey, peers)
}

// AdmitOtherHosts is the remedy at a daemon that binds only loopback, because it lists no other daemon.
func AdmitOtherHosts() Text {
	return Textf("to admit others, %s, or list their addresses in %s", sameKey, peers)
}
