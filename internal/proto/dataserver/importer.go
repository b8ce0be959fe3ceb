// SPDX-License-Identifier: Apache-2.0

package dataserver

import "evensong/internal/proto/data"

// An importer is the session that has closed the store for an import: see data.ImportMark. The imported users can take
// its rights away, so it acts as their user root until users or roles change again. That gives it no new power, because
// it has just chosen root's password.
type importer struct {
	from uint64     // see JSONRequest.From
	auth *data.Auth // the users and roles that it has written; nil: there is no importer
}

// note follows a request that has replaced the users and roles. If they have the mark, its sender becomes the importer.
func (im *importer) note(r *jsonRequest, s *data.State) {
	auth := s.Store().Auth()
	if auth.HasImportMark() {
		*im = importer{from: r.sender.From, auth: auth}
	}
}

// promote makes the user root the caller of a request, if the importer has sent it.
func (im *importer) promote(r *jsonRequest, s *data.State) {
	isImporter := r.sender.From == im.from && im.auth == s.Store().Auth()
	if isImporter && !r.sender.Pass.IsRoot {
		r.sender.Pass.Caller = im.auth.User(data.RootName).Login()
	}
}
