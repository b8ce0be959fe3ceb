// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"io"
	"strings"
	"testing"

	"evensong/internal/proto/dataserver"
)

const userLines = `{"auth":true,"auth_revision":7}
{"role":"app","permissions":[{"key":"/app/","end":"/app0","read":true},{"key_bytes":"/w==","write":true}]}
{"user":"cert","no_password":true,"roles":["app"]}
{"user":"root","hash":"$2a$10$first","roles":["root"]}
`

const newKey = `{"map":"keys","key":"new","value":1}` + "\n"

func (c *cluster) users() string { return string(encodeUsers(c.s.Store().Auth())) }

func TestUsersTravel(t *testing.T) {
	for _, keys := range []string{"", storeLines} {
		c := newStoreCluster(t)
		out, err := c.importStore(userLines+keys, ImportOptions{}) // a client without a login can turn them on
		if err != nil || !strings.HasSuffix(out, "imported 2 users and 1 role; authentication is on\n") {
			t.Fatal(err, out)
		}
		c.pass = dataserver.RootPass
		var one, without strings.Builder
		must(Export(t.Context(), c, "etcd", ExportOptions{}, &one))(t)
		for _, file := range []string{one.String(), exportAll(t, c)} {
			for _, o := range []ImportOptions{{}, {Exact: true}} {
				to := newStoreCluster(t)
				err := Import(t.Context(), to, strings.NewReader(file), o, io.Discard)
				if err != nil || to.users() != userLines || !strings.Contains(file, formatThree) {
					t.Errorf("%+v: %v\n%s\nof\n%s", o, err, to.users(), file)
				}
			}
		}
		_, err = ExportAll(t.Context(), c, ExportOptions{WithoutUsers: true}, &without)
		if (err == nil) != (keys != "") || strings.Contains(without.String(), "root") {
			t.Errorf("without users: %v\n%s", err, &without)
		}
	}
}

// While authentication is off, any client may export the keys. It still gets no hashes.
func TestOnlyRootExportsUsers(t *testing.T) {
	c := newStoreCluster(t)
	must(c.importStore(strings.Replace(userLines, "true", "false", 1)+newKey, ImportOptions{}))(t)
	var file strings.Builder
	x := must(ExportAll(t.Context(), c, ExportOptions{}, &file))(t)
	if !x.HiddenUsers || strings.Contains(file.String(), "root") || !strings.Contains(file.String(), formatTwo) {
		t.Errorf("%+v\n%s", x, &file)
	}
	_, err := c.importStore(userLines, ImportOptions{Replace: true})
	if err == nil || !strings.Contains(err.Error(), "only root") {
		t.Errorf("another client's import: %v", err)
	}
}

func TestImportBesideUsers(t *testing.T) {
	other := strings.Replace(userLines, "first", "other", 1)
	off := strings.Replace(other, "true", "false", 1)
	for _, row := range []struct {
		users string
		o     ImportOptions
		says  string
		hash  string
	}{
		{userLines, ImportOptions{}, "2 users and 1 role did not differ", "first"},
		{other, ImportOptions{}, "nothing was changed: the cluster has other users", "first"},
		{other, ImportOptions{Keep: true}, "kept the users and roles", "first"},
		{other, ImportOptions{Replace: true}, "imported 2 users", "other"},
		{other, ImportOptions{Exact: true}, "imported 2 users", "other"},
		{other, ImportOptions{Exact: true, WithoutUsers: true}, "left out 2 users", "first"},
		{other, ImportOptions{Replace: true, Space: "copy"}, "left out 2 users", "first"},
		{"", ImportOptions{Exact: true}, "restored the space", "first"},
		{off, ImportOptions{Replace: true}, "nothing was changed: the file would turn authentication off", "first"},
		{off, ImportOptions{Exact: true}, "nothing was changed: the file would turn authentication off", "first"},
		{other + `{"user":"cert"}` + "\n", ImportOptions{Replace: true}, `changed: the user "cert"`, "first"},
		{`{"user":"ann"}` + "\n", ImportOptions{Replace: true}, `changed: users and roles need exactly`, "first"},
		{strings.Replace(userLines, "$2a", "root:$2a", 1), ImportOptions{Replace: true}, "must begin with $2", "first"},
		{strings.Replace(userLines, "$2a$10$first", "$2a$15$"+strings.Repeat("x", 53), 1), ImportOptions{Replace: true},
			`nothing was changed: the user "root" could not log in`, "first"},
	} {
		c := newStoreCluster(t)
		c.pass = dataserver.RootPass
		must(c.importStore(userLines, ImportOptions{}))(t)
		before := c.s.Index()
		out, err := c.importStore(row.users+newKey+`{"entries":0}`, row.o)
		if err != nil {
			out = err.Error()
		}
		auth := c.s.Store().Auth()
		hasUsers := auth.Enabled && strings.HasSuffix(auth.User("root").Hash, row.hash)
		if !strings.Contains(out, row.says) || !hasUsers || (err != nil) != (c.s.Index() == before) {
			t.Errorf("%+v: got %s, want %s\n%s", row.o, out, row.says, c.users())
		}
	}
}
