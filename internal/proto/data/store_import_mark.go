// SPDX-License-Identifier: Apache-2.0

package data

import (
	"slices"
	"strings"

	"evensong/internal/proto/update"
)

// An import writes its users and roles before its first key, so that no client without a login sees that key. Until the
// import has finished, these roles include a mark. The mark is an ordinary role without rights.
// Each file has its own mark, so one import cannot hide that another one is unfinished.

// ImportMark begins the name of each such role.
const ImportMark = "evensong-unfinished-import"

// IsImportMark reports whether a role is a mark.
func IsImportMark(role string) bool { return strings.HasPrefix(role, ImportMark) }

// HasImportMark reports whether an import has closed the store, and has not finished. The receiver may be nil.
func (a *Auth) HasImportMark() bool { return len(a.ImportMarks()) > 0 }

// ImportMarks returns the marks of all such imports. The receiver may be nil.
func (a *Auth) ImportMarks() (marks []string) {
	if a == nil || !a.Enabled {
		return nil
	}
	for i, _ := a.findRole(ImportMark); i < len(a.Roles) && IsImportMark(a.Roles[i].Name); i++ {
		marks = append(marks, a.Roles[i].Name)
	}
	return marks
}

// WithImportMarks returns a copy with marks. Each one lowers the revision, because its removal counts as a change.
func (a *Auth) WithImportMarks(marks ...string) *Auth {
	marked := new(*a)
	marked.Roles = slices.Clone(a.Roles)
	for _, mark := range marks {
		err := marked.addRole(mark)
		if err == nil {
			marked.Revision = max(marked.Revision, 1) - 1
		}
	}
	return marked
}

// WithoutImportMarks returns a copy without marks.
func (a *Auth) WithoutImportMarks(marks ...string) *Auth {
	plain := new(*a)
	plain.Users = slices.Clone(a.Users)
	plain.Roles = slices.Clone(a.Roles)
	for _, mark := range marks {
		_ = plain.changeRole(&AuthChange{Do: AuthDeleteRole, Role: mark}) // it fails only if there is no such mark
	}
	return plain
}

// Importer returns the caller for the updates of the import that has written these users and roles. It has all rights
// until they change.
func (a *Auth) Importer() update.Caller { return update.Caller{Since: a.Revision} }

// rightsOf returns the rights of an update's caller.
func (s *State) rightsOf(c update.Caller) Rights {
	a := s.store.Auth()
	isImporter := s.rules.knowsImporter() && c == a.Importer() && c.Since != 0 && c != update.Lapsed
	if isImporter && a.HasImportMark() {
		return Rights{all: true}
	}
	return a.RightsOf(c)
}
