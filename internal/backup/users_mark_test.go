// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	store "evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/update"
)

// interceptor is a session that sees each single request before the daemon does. It may answer the request itself.
type interceptor struct {
	*cluster
	first func(*datajson.Request) *datajson.Answer
}

func (i interceptor) Ask(ctx context.Context, r datajson.Request) (datajson.Answer, error) {
	a := i.first(&r)
	if a != nil {
		return *a, errKilled
	}
	return i.cluster.Ask(ctx, r)
}

// deleteUser deletes a user in another session.
func (c *cluster) deleteUser(name string) {
	defer c.useSession(c.from, c.pass)
	c.useSession(1000, dataserver.RootPass)
	auth := new(*c.s.Store().Auth())
	auth.Users = slices.DeleteFunc(slices.Clone(auth.Users), func(u store.User) bool { return u.Name == name })
	err := replaceUsers(c.t.Context(), c, auth)
	if err != nil {
		c.t.Fatal(err)
	}
}

// killImport leaves the import of the secrets unfinished.
func (c *cluster) killImport() {
	c.before = func(int) error { return errKilled }
	_ = importSecrets(c.t, c, ImportOptions{Replace: true})
	c.before = func(int) error { return nil }
}

func TestLastStepKeepsChangedUsers(t *testing.T) {
	c := newStoreCluster(t)
	c.pass = dataserver.RootPass
	err := importSecrets(t, interceptor{c, func(r *datajson.Request) *datajson.Answer {
		if r.Changes() && c.s.Store().Auth().HasImportMark() {
			c.deleteUser("cert")
		}
		return nil
	}}, ImportOptions{})
	auth := c.s.Store().Auth()
	if err != nil || auth.HasImportMark() || auth.User("cert") != nil {
		t.Errorf("%v\n%s", err, c.users())
	}
}

func TestImportFailsIfItsMarkStays(t *testing.T) {
	c := newStoreCluster(t)
	c.pass.User = "reader" // it may read the space, but the users are hidden from it
	file := storeHeader + revisionLine(100) + userLines + `{"user":"reader","no_password":true,"roles":["all"]}
{"role":"all","permissions":[{"key":"\u0000","end":"\u0000","read":true}]}
` + secretLines
	err := Import(t.Context(), stepper{c, func() error {
		_, version := c.s.Value("etcd", "other", "a") // the last key
		if version != 0 {
			c.deleteUser("cert")
		}
		return nil
	}}, strings.NewReader(file), ImportOptions{Edited: true}, io.Discard)
	if !strings.Contains(fmt.Sprint(err), "the import is unfinished") {
		t.Errorf("%v\n%s", err, c.users())
	}
}

func TestMarkBelongsToItsFile(t *testing.T) {
	otherUsers := strings.Replace(userLines, "first", "other", 1)
	for _, row := range []struct {
		users string
		o     ImportOptions
	}{
		{userLines, ImportOptions{}},
		{otherUsers, ImportOptions{Keep: true}},
		{otherUsers, ImportOptions{Replace: true}},
		{userLines, ImportOptions{Exact: true}},
		{otherUsers, ImportOptions{Exact: true}},
	} {
		c := newStoreCluster(t)
		c.pass = dataserver.RootPass
		c.killImport()
		out := must(c.importStore(row.users+newKey+`{"entries":0}`+"\n", row.o))(t)
		stays := !row.o.Exact // an exact import leaves nothing of the first file
		if c.s.Store().Auth().HasImportMark() != stays || strings.Contains(out, "unfinished") != stays {
			t.Errorf("%+v: %s%s", row.o, out, c.users())
		}
		err := importSecrets(t, c, ImportOptions{Replace: true})
		if err != nil || c.s.Store().Auth().HasImportMark() {
			t.Errorf("%+v: %v\n%s", row.o, err, c.users())
		}
	}
}

// The importer's daemon has sent an update, and the deletion of the importer's user comes before it in the log.
func TestImporterIsJudgedWhenUpdateApplies(t *testing.T) {
	const admin = `{"user":"x","hash":"$2a$10$x","roles":["root"]}` + "\n"
	for _, row := range []struct {
		password string // in the file; another one ends the importer's own login
		replaces bool
	}{{"$x", false}, {"$x", true}, {"$y", false}, {"$y", true}} {
		c := newStoreCluster(t)
		must(c.importStore(userLines+admin, ImportOptions{}))(t)
		c.useSession(1, c.loginOf("x"))
		c.before = func(int) error { return errKilled }
		_, _ = c.importStore(userLines+strings.Replace(admin, "$x", row.password, 1)+`{"user":"y"}`+"\n"+newKey,
			ImportOptions{Replace: true})
		c.putKey("b", "the importer may write")

		r := datajson.Request{Do: datajson.DoPut, Space: "etcd", Map: "keys", Key: "late", Value: []byte("1")}
		if row.replaces {
			r = datajson.Request{Do: datajson.DoImport, Space: "etcd", Map: "keys", Auth: c.s.Store().Auth().Append(nil)}
		}
		var fx dataserver.Effects
		c.g.HandleJSONRequest(time.Second, &dataserver.JSONRequest{From: 1, Body: r.Encode(), Pass: c.pass}, &fx)
		other := &cluster{t: t, g: dataserver.NewGateway(1 << 30), s: c.s, most: c.most}
		other.g.HandleState(0, 0, c.s, &other.fx)
		other.g.HandleStatus(0, dataserver.Status{Commits: true}, &other.fx)
		other.deleteUser("x")
		c.s.Apply(fx.Updates[0])
		_, version := c.s.Value("etcd", "keys", "late")
		if version != 0 || c.s.Store().Auth().User("x") != nil {
			t.Errorf("IMPORTER: %+v: the update of a deleted user has applied", row)
		}
	}
}

func TestExactImportChecksBeforeItReplacesUsers(t *testing.T) {
	c := newStoreCluster(t)
	c.pass = dataserver.RootPass
	must(c.importStore(strings.Replace(userLines, "first", "other", 1)+newKey, ImportOptions{}))(t)
	old := c.users()
	err := importSecrets(t, interceptor{c, func(r *datajson.Request) *datajson.Answer {
		step, _ := store.ParseExactStep(r.Exact)
		if step.Do == store.ExactCommit {
			return &datajson.Answer{Outcome: datajson.Refused}
		}
		return nil
	}}, ImportOptions{Exact: true})
	if !strings.Contains(fmt.Sprint(err), "the cluster has the users and roles of the file") {
		t.Errorf("after a refused commit: %v", err)
	}

	must(c.importStore(old, ImportOptions{Replace: true}))(t)
	old = c.users()
	op := update.Operation{Number: 1, Space: "etcd"}
	op.Client = c.s.Apply(update.AppendRegister(nil, 77)).Client
	machine := []update.Write{{Do: update.WriteAppend, Kind: update.Log, Object: "other"}}
	c.s.Apply(op.AppendTransact(update.Root.Append(nil), nil, machine))
	err = importSecrets(t, c, ImportOptions{Exact: true})
	if !strings.Contains(fmt.Sprint(err), "is in use") || c.users() != old {
		t.Errorf("%v\n%s", err, c.users())
	}
}
