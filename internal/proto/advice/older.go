// SPDX-License-Identifier: Apache-2.0

package advice

// TooOld describes the refused daemons in a list of names, and returns the remedy. hasQuorum says that updates commit
// without them. Otherwise they may have the only copies of the data.
func TooOld(names string, hasQuorum bool) (text, remedy string) {
	text = "refusing daemons of a release before 0.8.0: " + names
	if hasQuorum {
		return text, "upgrade or stop them"
	}
	return text, "if they have state directories, upgrade them too. If their data is only in memory, keep them " +
		"running, and first upgrade all daemons to 0.8.0. See: evensong help upgrade"
}
