// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"evensong/internal/cli"
	"evensong/internal/cli/amount"
	store "evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/dataserver"
	"evensong/internal/server/password"
)

// etcd's users and roles travel as a whole. A mix of two sets could give a user the rights of another role with the
// same name.

// OnlyRoot is the advice for a client that may not read the users and roles of a cluster.
const OnlyRoot = "only root may read them: run the command as root on a daemon's host, at its Unix socket"

func usersAndRoles(users, roles int) string {
	return amount.Of(users, "user") + " and " + amount.Of(roles, "role")
}

// askUsers returns the answer to an export of users and roles. auth is nil if the answer has none, also from a daemon
// of an older release.
func askUsers(ctx context.Context, s Session, stale bool) (auth *store.Auth, a datajson.Answer, err error) {
	a, err = s.Ask(ctx, datajson.Request{Do: datajson.DoExport, Space: store.StoreSpace, Users: true, Stale: stale})
	switch {
	case a.Reason == datajson.ReasonUnsupported:
		return nil, a, nil
	case err != nil || a.Auth == nil:
		return nil, a, err
	}
	auth, err = store.ReadAuth(a.Auth)
	if err != nil {
		return nil, a, fail(cli.ExitFailure, "the daemon's answer is invalid: %w", err)
	}
	return auth, a, nil
}

// askUsers gets the users and roles for the export.
func (x *exporter) askUsers(ctx context.Context, o ExportOptions) error {
	if o.WithoutUsers {
		return nil
	}
	auth, a, err := askUsers(ctx, x.s, o.Stale)
	x.HiddenUsers = a.Hidden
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

// usersPlan is the last step of an import. The zero value does nothing.
type usersPlan struct {
	auth    *store.Auth // nil: the users and roles stay
	summary string
}

// planUsers compares the users and roles of the file with those of the cluster.
func (b *backup) planUsers(ctx context.Context, t Target, o ImportOptions) (usersPlan, error) {
	i := slices.IndexFunc(b.spaces, func(s *space) bool { return s.users != nil })
	if i < 0 {
		return usersPlan{}, nil
	}
	file := &b.spaces[i].users.Auth
	contents := usersAndRoles(len(file.Users), len(file.Roles))
	if o.WithoutUsers || b.spaces[i].name != store.StoreSpace {
		return usersPlan{summary: "left out " + contents}, nil
	}
	refuse := func(why string) (usersPlan, error) {
		return usersPlan{}, fail(cli.ExitRefused, "nothing was changed: %s\n"+
			"to import only the keys, add --without-users", why)
	}
	for _, u := range file.Users {
		err := password.Validate(u.Hash)
		if o.Edited && u.Hash != "" && !strings.HasPrefix(u.Hash, "$2") {
			return refuse(fmt.Sprintf("the hash of the user %.100q must begin with $2, without a name before it", u.Name))
		}
		if errors.Is(err, password.ErrCost) {
			return refuse(fmt.Sprintf("the user %.100q could not log in: %v; set its password again in etcd, "+
				"with a lower --bcrypt-cost", u.Name, err))
		}
	}
	present, a, err := askUsers(ctx, t, false)
	conflicts := a.Hidden || present != nil && present.Exists()
	switch {
	case err != nil:
		return usersPlan{}, unchanged(err)
	case present != nil && isSameAuth(present, file):
		return usersPlan{summary: contents + " did not differ"}, nil
	case conflicts && o.Keep:
		return usersPlan{summary: "kept the users and roles of the cluster, and left out " + contents}, nil
	case a.Hidden:
		return refuse("the cluster has users or roles, and " + OnlyRoot)
	case present == nil:
		return refuse(dataserver.ErrOldRules.Error())
	case conflicts && !o.Replace && !o.Exact:
		return refuse("the cluster has other users or roles than the file\nto replace all of them, add --replace")
	case present.Enabled && !file.Enabled:
		return refuse("the file would turn authentication off\nif you want that, run \"etcdctl auth disable\" first")
	}
	plan := usersPlan{auth: file, summary: "imported " + contents + "; authentication is off"}
	if file.Enabled {
		plan.summary = "imported " + contents + "; authentication is on"
	}
	return plan, nil
}

// isSameAuth reports whether two sets of users and roles are equal, apart from their revisions.
func isSameAuth(a, b *store.Auth) bool {
	renumbered := *a
	renumbered.Revision = b.Revision
	return bytes.Equal(renumbered.Append(nil), b.Append(nil))
}

func (p usersPlan) write(ctx context.Context, t Target, out io.Writer) error {
	if p.auth != nil {
		q := datajson.Request{Do: datajson.DoImport, Space: store.StoreSpace, Map: store.StoreMap}
		q.Auth = p.auth.Append(nil)
		_, err := t.Ask(ctx, q)
		if err != nil {
			return fail(exitCode(err), "%w\nthe entries are imported, but the users and roles may be missing; "+
				"repeat the command", err)
		}
	}
	if p.summary == "" {
		return nil
	}
	_, err := fmt.Fprintln(out, p.summary)
	return err
}
