// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"evensong/internal/testing/testrelease"
)

// An exportKind is one of the kinds of exports, with the first release that has it.
type exportKind struct {
	name, since, flags string
	check              func(to *operator)
}

var exportKinds = []exportKind{
	{"one space", testrelease.WithData, "", func(to *operator) {
		to.until(to.daemons[0], "hello", "kv get notes/first")
		to.until(to.daemons[0], "1", "kv get visits")
	}},
	{"all spaces", testrelease.WithEtcd, "--all", func(to *operator) {
		to.until(to.daemons[0], "hello", "kv get notes/first")
		to.until(to.daemons[0], "soon", "kv get --space jobs notes/ending")
		to.wantEtcdKey()
		n, err := to.openThreeKinds(to.daemons[0], "jobs").round(to.ctx)
		if n != 2 || err != nil {
			to.t.Errorf("the second operation of the state machine returns %d (%v)", n, err)
		}
	}},
	{"etcd", testrelease.WithEtcd, "--space etcd", (*operator).wantEtcdKey},
	{"users", testrelease.WithUsers, "--space etcd", (*operator).wantEtcdUser},
}

// Exports move between a release and this source. In each direction, the command and the daemon that write the file
// are of either release, and those that read it are of the other one.
func TestExportsOfRelease(t *testing.T) {
	t.Parallel()
	testrelease.Run(t, testrelease.Since(testrelease.WithData), func(t *testing.T, commit string) {
		t.Parallel()
		programs := [2]string{released(t, commit), setup.binary}
		names := [2]string{"old", "new"}
		lone := func(t *testing.T, program string) *operator {
			k := newKeepers(t, 1)
			k.withEtcd = commit != testrelease.WithData
			return k.operate(program)
		}
		for daemon := range programs {
			for command := range programs {
				t.Run(fmt.Sprintf("%s command at %s daemon", names[command], names[daemon]), func(t *testing.T) {
					from := lone(t, programs[daemon])
					from.putAllKinds()
					if hasUsers(commit) {
						from.addEtcdUser()
					}
					from.bin = programs[command]
					for _, kind := range exportKinds {
						if !slices.Contains(testrelease.Since(kind.since), commit) {
							continue
						}
						file := filepath.Join(from.dir, kind.name)
						from.must("data export "+kind.flags, "-f", file)
						to := lone(t, programs[1-daemon])
						to.bin = programs[1-command]
						to.must("data import", file)
						kind.check(to)
					}
				})
			}
		}
	})
}

// must runs a command once at the first daemon.
func (o *operator) must(line string, more ...string) {
	o.t.Helper()
	out, err := o.run(o.daemons[0], line, more...)
	if err != nil {
		o.fatalf("%s %q: %v: %s", line, more, err, out)
	}
}

// putAllKinds writes the data that exportKinds checks. A cluster without etcd's port gets only data of 0.1.0.
func (o *operator) putAllKinds() {
	o.t.Helper()
	o.must("kv put notes/first hello")
	o.must("kv add visits")
	if !o.withEtcd {
		return
	}
	o.must("kv put --space jobs --ttl 1h notes/ending soon")
	o.callEtcd(o.daemons[0], "kv/put", map[string]any{"key": []byte("\xff"), "value": []byte("binary")})
	_, err := o.openThreeKinds(o.daemons[0], "jobs").round(o.ctx)
	if err != nil {
		o.t.Fatal(err)
	}
}

func (o *operator) wantEtcdKey() {
	o.t.Helper()
	kvs := o.callEtcd(o.daemons[0], "kv/range", map[string]any{"key": []byte("\xff")}).KVs
	if len(kvs) != 1 || string(kvs[0].Value) != "binary" {
		o.t.Errorf("etcd's key: %+v", kvs)
	}
}

// hasUsers reports whether a release knows etcd's users and roles.
func hasUsers(commit string) bool {
	return slices.Contains(testrelease.Since(testrelease.WithUsers), commit)
}

var etcdRoot = map[string]any{"name": "root", "password": "secret"}

// addEtcdUser adds the user root with its role, and leaves authentication off.
func (o *operator) addEtcdUser() {
	o.t.Helper()
	o.callEtcd(o.daemons[0], "auth/user/add", etcdRoot)
	o.callEtcd(o.daemons[0], "auth/user/grant", map[string]any{"user": "root", "role": "root"})
}

// wantEtcdUser switches authentication on, which needs the user and the role of addEtcdUser. Then that user logs in at
// each daemon.
func (o *operator) wantEtcdUser() {
	o.t.Helper()
	o.callEtcd(o.daemons[0], "auth/enable", map[string]any{})
	for _, d := range o.daemons {
		o.callEtcd(d, "auth/authenticate", etcdRoot)
	}
}
