// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"bytes"
	"context"

	"evensong/internal/proto/advice"
	store "evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/update"
	"evensong/internal/shared/amount"
	"evensong/internal/shared/dataclient"
)

// etcd's users and roles travel as a whole. A mix of two sets could give a user the rights of another role with the
// same name.

// onlyRoot is the advice for a client that may not read the users and roles of a cluster.
var onlyRoot = advice.Textf("only root may read them: %s", advice.AsRoot)

func usersAndRoles(users, roles int) string {
	return amount.Of(users, "user") + " and " + amount.Of(roles, "role")
}

// askUsers returns the answer to an export of users and roles. auth is nil if the answer has none.
func askUsers(ctx context.Context, s Session, stale bool) (auth *store.Auth, a datajson.Answer, err error) {
	a, err = s.Ask(ctx, datajson.Request{Do: datajson.DoExport, Space: update.StoreSpace, Users: true, Stale: stale})
	if err != nil || a.Auth == nil {
		return nil, a, err
	}
	auth, err = store.ReadAuth(a.Auth)
	if err != nil {
		return nil, a, fail(dataclient.Failed, "the daemon's answer is invalid: %w", err)
	}
	return auth, a, nil
}

// askUsers gets the users and roles for the export.
func (x *exporter) askUsers(ctx context.Context, o ExportOptions) error {
	if o.WithoutUsers {
		return nil
	}
	auth, a, err := askUsers(ctx, x.s, o.Stale)
	x.HiddenUsers, x.usersAdvice = a.Hidden, onlyRoot
	x.setUsers(auth)
	switch a.Outcome {
	case datajson.Refused: // the export of the space fails with the same reason, if the space has data
		return nil
	case datajson.NoMajority:
		return adviseStale(err)
	}
	return err
}

// setUsers takes users and roles, or nil.
func (x *exporter) setUsers(auth *store.Auth) {
	if auth == nil || !auth.Exists() {
		return
	}
	x.Users = len(auth.Users)
	x.Roles = len(auth.Roles)
	x.users = encodeUsers(auth)
}

func (x *exporter) writeUsers() error {
	x.lines += bytes.Count(x.users, []byte("\n"))
	_, err := x.out.Write(x.users)
	return err
}

// format returns the format of the file, given the format of its entries.
func (x *exporter) format(ofEntries string) string {
	if len(x.users) > 0 {
		return formatThree
	}
	return ofEntries
}
