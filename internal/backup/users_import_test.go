// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
	"testing"

	"evensong/internal/proto/advice"
	store "evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/update"
)

// stepper is a session that calls a function after each change. An error of that function kills the import.
type stepper struct {
	*cluster
	after func() error
}

func (s stepper) Ask(ctx context.Context, r datajson.Request) (datajson.Answer, error) {
	a, err := s.cluster.Ask(ctx, r)
	if err == nil && r.Changes() {
		err = s.after()
	}
	return a, err
}

func (s stepper) AskAll(ctx context.Context, requests iter.Seq[datajson.Request],
	done func(*datajson.Request, *datajson.Answer) error,
) error {
	return s.cluster.AskAll(ctx, requests, func(r *datajson.Request, a *datajson.Answer) error {
		err := done(r, a)
		if err == nil && r.Changes() {
			err = s.after()
		}
		return err
	})
}

// useSession sets the sender of the further requests.
func (c *cluster) useSession(from uint64, pass dataserver.Pass) {
	c.from = from
	c.pass = pass
}

// exportAs returns the space of the store as another session exports it; empty: the daemon refuses that.
func (c *cluster) exportAs(pass dataserver.Pass) string {
	from := c.from
	own := c.pass
	c.useSession(1000, pass)
	defer c.useSession(from, own)
	var file strings.Builder
	_, _ = Export(c.t.Context(), c, update.StoreSpace, ExportOptions{WithoutUsers: true}, &file)
	return file.String()
}

func (c *cluster) loginOf(user string) dataserver.Pass {
	return dataserver.Pass{Caller: c.s.Store().Auth().User(user).Login()}
}

const secretLines = `{"map":"keys","key":"a","text":"secret"}
{"map":"other","key":"a","text":"secret"}
{"entries":0}
`

func importSecrets(t *testing.T, to Target, o ImportOptions) error {
	o.Edited = true
	file := storeHeader + revisionLine(100) + userLines + secretLines
	return Import(t.Context(), to, strings.NewReader(file), o, io.Discard)
}

func importSecretSnapshot(t *testing.T, to Target, o ImportOptions) error {
	b := must(read(t, strings.NewReader(storeHeader+userLines), true))(t)
	key := store.KeyValue{Key: []byte("a"), Value: []byte("secret"), Create: 2, Mod: 2, Version: 1}
	from := &EtcdSnapshot{Revision: 100, History: historyOf(key), Auth: &b.spaces[0].users.Auth}
	return ImportSnapshot(t.Context(), to, from, o, io.Discard)
}

var errKilled = errors.New("killed")

// Each kind of import is killed after each of its changes. A client without a login never sees a key of the file.
func TestClosedFromFirstKey(t *testing.T) {
	for _, run := range []func(*testing.T, Target, ImportOptions) error{importSecrets, importSecretSnapshot} {
		for _, o := range []ImportOptions{{}, {Replace: true}, {Keep: true}, {Exact: true}, {Space: "etcd"}} {
			for _, pass := range []dataserver.Pass{{}, dataserver.RootPass} {
				killEachStep(t, pass, func(to Target) error { return run(t, to, o) })
			}
		}
	}
}

func killEachStep(t *testing.T, pass dataserver.Pass, run func(Target) error) {
	for last := 1; ; last++ {
		c := newStoreCluster(t)
		c.pass = pass
		steps := 0
		err := run(stepper{c, func() error {
			steps++
			if strings.Contains(c.exportAs(dataserver.Pass{}), "secret") {
				t.Fatalf("LOGIN: a client without a login reads a key after step %d", steps)
			}
			if steps == last {
				return errKilled
			}
			return nil
		}})
		if err != nil && !errors.Is(err, errKilled) {
			t.Fatalf("IMPORTER: after step %d: %v", steps, err)
		}
		if err != nil {
			finishImport(t, c, run)
		}
		if c.users() != userLines || !strings.Contains(c.exportAs(dataserver.RootPass), "secret") {
			t.Fatalf("killed after step %d, the import ends with\n%s", last, c.users())
		}
		if err == nil {
			return
		}
	}
}

// finishImport repeats an import in another session: as etcd's user root, if the store is closed.
func finishImport(t *testing.T, c *cluster, run func(Target) error) {
	c.from++
	if c.s.Store().Auth().Enabled {
		c.pass = c.loginOf("root")
	}
	err := run(c)
	if err != nil {
		t.Fatal(err)
	}
}

// The message says whether the store is closed, also when a repeated import is interrupted.
func TestInterruptionSaysWhoFinishes(t *testing.T) {
	c := newStoreCluster(t)
	c.before = func(int) error { return errKilled }
	err := importSecrets(t, c, ImportOptions{Exact: true})
	if strings.Contains(fmt.Sprint(err), "closed") || c.s.Store().Auth().Exists() {
		t.Errorf("before its commit, an exact import must leave the users: %v", err)
	}
	for range 2 {
		err = importSecrets(t, c, ImportOptions{})
		text := fmt.Sprint(err)
		saysAll := strings.Contains(text, "are closed") && strings.HasSuffix(text, advice.FinishImport.String())
		if !saysAll || !c.s.Store().Auth().HasImportMark() {
			t.Errorf("%v\n%s", err, c.users())
		}
		c.pass = dataserver.RootPass
	}
}

// The users of the file take the place of the old ones before the first key, although that ends the importer's login.
func TestImportOverOtherUsers(t *testing.T) {
	c := newStoreCluster(t)
	old := strings.Replace(userLines, "first", "other", 1) + `{"user":"spy","roles":["root"]}` + "\n"
	must(c.importStore(old, ImportOptions{}))(t)
	c.pass = c.loginOf("root")
	spy := c.loginOf("spy")
	err := importSecrets(t, stepper{c, func() error {
		if strings.Contains(c.exportAs(spy), "secret") {
			return errors.New("a user that the file lacks reads its keys")
		}
		return nil
	}}, ImportOptions{Replace: true})
	if err != nil || c.exportAs(spy) != "" {
		t.Error(err)
	}
}

// The importer acts as root only until the users change. Finishing the import does not undo that change.
func TestImporterLosesItsRight(t *testing.T) {
	c := newStoreCluster(t)
	c.killImport()
	c.putKey("b", "the importer may write")

	c.useSession(1, dataserver.RootPass)
	changed := new(*c.s.Store().Auth())
	changed.Users = slices.Clone(changed.Users[1:])
	err := errors.Join(replaceUsers(t.Context(), c, changed), importSecrets(t, c, ImportOptions{Keep: true}))
	auth := c.s.Store().Auth()
	if err != nil || auth.HasImportMark() || auth.User("cert") != nil {
		t.Errorf("%v\n%s", err, c.users())
	}
	c.useSession(0, dataserver.Pass{})
	if c.ask(datajson.Request{Do: datajson.DoGet, Space: "etcd", Map: "keys", Key: "a"}).Outcome != datajson.Refused {
		t.Error("the first importer still reads")
	}

	c = newStoreCluster(t)
	must(c.importStore(userLines+newKey, ImportOptions{}))(t)
	if c.ask(datajson.Request{Do: datajson.DoGet, Space: "etcd", Map: "keys", Key: "a"}).Outcome != datajson.Refused {
		t.Error("the importer reads after its import")
	}
}

// A closed store takes room from the other spaces, so these come before it.
func TestOtherSpacesComeBeforeClosing(t *testing.T) {
	from := newStoreCluster(t)
	from.pass = dataserver.RootPass
	must(from.importStore(userLines+newKey, ImportOptions{}))(t)
	from.put("visits", "1")
	file := exportAll(t, from)
	for _, o := range []ImportOptions{{}, {Exact: true}} {
		c := newStoreCluster(t)
		c.putKey("old", strings.Repeat("x", 1000)) // an exact import shrinks the space
		err := Import(t.Context(), stepper{c, func() error {
			if c.s.Store().IsClosed() && c.s.Size("main") == 0 {
				return errors.New("the store is closed too early")
			}
			return nil
		}}, strings.NewReader(file), o, io.Discard)
		if err != nil {
			t.Errorf("%+v: %v", o, err)
		}
	}
}

// An export of an unfinished import lacks keys. Its import must not hide that.
func TestExportKeepsMark(t *testing.T) {
	c := newStoreCluster(t)
	must(c.importStore(userLines+`{"role":"`+store.ImportMark+`"}`+"\n"+newKey, ImportOptions{}))(t)
	if !c.s.Store().Auth().HasImportMark() {
		t.Error(c.users())
	}
}
