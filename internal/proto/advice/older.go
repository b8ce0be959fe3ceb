// SPDX-License-Identifier: Apache-2.0

package advice

// TooOld describes the refused daemons in a list of names, and returns the remedy. hasQuorum says that updates commit
// without them. Otherwise they may have the only copies of the data.
func TooOld(names string, hasQuorum bool) (text, remedy string) {
	text = "refusing daemons of a release before 0.8.0: " + names
	if hasQuorum {
		return text, "upgrade or stop each one"
	}
	return text, "keep them running, because they have the latest updates. Install 0.8.0 in place of this daemon, " +
		"wait until it is complete, and then roll the others to 0.8.0. See: evensong help upgrade"
}
