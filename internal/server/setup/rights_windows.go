// SPDX-License-Identifier: Apache-2.0

package setup

import "errors"

// Rights is the identity that a daemon takes after root has started it. Windows has none: services run as the user that
// their manager names.
type Rights struct{ User string }

// FindRights fails: see Rights.
func FindRights(string, string) (*Rights, error) {
	return nil, errors.New("DaemonUser has no effect on this system; set the user in the service manager")
}

// IDs are no numbers here.
func (r *Rights) IDs() (uid, gid int) { return -1, -1 }

func (r *Rights) cannotRead(string, bool) bool { return false }

// TakeDir does nothing.
func (r *Rights) TakeDir(string) error { return nil }

// Root is false: there is no such user.
func (r *Rights) Root() bool { return false }

// Give does nothing.
func (r *Rights) Give(string) error { return nil }

// Take does nothing.
func (r *Rights) Take() error { return nil }
