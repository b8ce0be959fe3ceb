// SPDX-License-Identifier: Apache-2.0

package data

import "slices"

// An import writes its users and roles before its first key, so that no client without a login sees that key. Until the
// import has finished, these roles include a mark. The mark is an ordinary role without rights, so rules 3 keep it.

// ImportMark is the name of that role.
const ImportMark = "evensong-unfinished-import"

// FinishImportAdvice tells an operator how to finish an import that has left the mark.
const FinishImportAdvice = "repeat the import as root on a daemon's host, at its Unix socket. " +
	"From elsewhere, add --login root, with the password that etcd's user root has in the file"

// HasImportMark reports whether an import has closed the store, and has not finished. The receiver may be nil.
func (a *Auth) HasImportMark() bool { return a != nil && a.Enabled && a.Role(ImportMark) != nil }

// WithImportMark returns a copy with the mark. Its revision is one lower, because removing the mark counts as a change.
func (a *Auth) WithImportMark() *Auth {
	marked := new(*a)
	marked.Roles = slices.Clone(a.Roles)
	err := marked.addRole(ImportMark)
	if err == nil {
		marked.Revision = max(a.Revision, 1) - 1
	}
	return marked
}

// WithoutImportMark returns a copy without the mark.
func (a *Auth) WithoutImportMark() *Auth {
	plain := new(*a)
	plain.Users = slices.Clone(a.Users)
	plain.Roles = slices.Clone(a.Roles)
	_ = plain.changeRole(&AuthChange{Do: AuthDeleteRole, Role: ImportMark}) // it fails only if there is no mark
	return plain
}
