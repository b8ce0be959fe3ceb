// SPDX-License-Identifier: Apache-2.0

//go:build linux

package etcdapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"strings"
	"testing"
	"time"

	"evensong/internal/admin"
	"evensong/internal/admin/api"
	"evensong/internal/backup"
	"evensong/internal/cli"
	"evensong/internal/cli/kv"
	"evensong/internal/proto/datajson"
	"evensong/internal/testing/testlong"
)

// secretsFile returns an export with authentication on. Its keys need three batches, and doorKey is in the first one.
func secretsFile() string {
	file := `{"format":"evensong data 3","space":"etcd"}
{"auth":true,"auth_revision":9}
{"role":"reader","permissions":[{"key":"shop/","end":"shop0","read":true}]}
{"revision":100}
{"map":"keys","key":"shop/k","text":"secret"}
`
	for _, user := range []string{"reader", "root"} {
		file += fmt.Sprintf(`{"user":%q,"hash":%q,"roles":[%[1]q]}`+"\n", user, cheapHashes[user])
	}
	for i := range 3 {
		file += fmt.Sprintf(`{"map":"keys","key":"z%d","text":%q}`+"\n", i, strings.Repeat("x", 150<<10))
	}
	return file + `{"entries":0}`
}

// steppedSession sends one request at a time, and calls a function after each step of an import.
type steppedSession struct {
	*kv.Session
	after func(*datajson.Request) error
}

func (s steppedSession) Ask(ctx context.Context, r datajson.Request) (datajson.Answer, error) {
	a, err := s.Session.Ask(ctx, r)
	if err == nil && r.Do == datajson.DoImport {
		err = s.after(&r)
	}
	return a, err
}

func (s steppedSession) AskAll(ctx context.Context, requests iter.Seq[datajson.Request],
	done func(*datajson.Request, *datajson.Answer) error,
) error {
	for r := range requests {
		a, err := s.Ask(ctx, r)
		if err == nil {
			err = done(&r, &a)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *site) openSession(g *guest) *kv.Session {
	o := cli.Options{Address: g.address(s), Timeout: time.Minute}
	if g.user != "" {
		o.Login = g.user
		o.Password = passwordOf(g.user)
	}
	session, err := untilDecided(func() (*kv.Session, error) { return kv.Open(s.ctx, o) })
	s.check(err)
	return session
}

func (s *site) dataState(daemon int) api.DataState {
	c := admin.NewClient(s.path(daemon, "admin"), admin.DialOptions{})
	defer c.Close()
	return must(c.Status(s.ctx)).Data
}

// An importPhase is a site whose daemon 0 takes an import, while guests try the doors of daemons 0 and 1.
type importPhase struct {
	*site
	rows      []expectation
	followers []follower // without a login, from before the import
}

func newImportPhase(t *testing.T) *importPhase {
	p := &importPhase{site: newSiteWith(t, true, nil, threeVoters+networkPort, threeVoters+networkPort, threeVoters)}
	p.check(p.attempt(portDoors[4], &guest{at: "port"}))
	p.awaitAll()
	for daemon := range 2 {
		for _, at := range []string{"port", "native"} {
			anonymous := &guest{name: "anonymous at " + at, daemon: daemon, at: at}
			reader := &guest{name: "reader at " + at, daemon: daemon, at: at, user: "reader"}
			p.rows = append(p.rows, expectation{anonymous, "", "LOGIN"}, expectation{reader, "r", "ROLE"})
			p.followers = append(p.followers, p.follow(anonymous))
		}
	}
	return p
}

// state returns the state of the data at daemon 1, when that has all updates.
func (p *importPhase) state() api.DataState {
	p.awaitAll()
	return p.dataState(1)
}

// try tries all doors of a closed store. An open one must have no key of the file.
func (p *importPhase) try(phase string) {
	if p.state().AuthEnabled {
		p.tryDoors(phase, false, p.rows...)
	}
	session := p.openSession(&guest{daemon: 1, at: "native"})
	defer session.Close()
	var file strings.Builder
	_, _ = backup.Export(p.ctx, session, "etcd", backup.ExportOptions{}, &file) // a closed store refuses it
	if strings.Contains(file.String(), "secret") {
		p.t.Fatalf("LOGIN: %s: a client without a login exports a key of the file", phase)
	}
}

var errKilled = errors.New("killed")

// run repeats the import until it ends, and returns the number of kills. Attempt n is killed after the step for which
// kills returns true. The importer has no login while the store is open. Then it is root, in both ways.
func (p *importPhase) run(o backup.ImportOptions, kills func(n, step int, r *datajson.Request) bool) int {
	o.Edited = true
	for n := 0; ; n++ {
		importer := &guest{at: "native"}
		if p.state().AuthEnabled {
			importer = []*guest{{at: "unix"}, {at: "native", user: "root"}}[n%2]
		}
		session := p.openSession(importer)
		step := 0
		err := backup.Import(p.ctx, steppedSession{session, func(r *datajson.Request) error {
			step++
			if kills(n, step, r) {
				return errKilled
			}
			return nil
		}}, strings.NewReader(secretsFile()), o, io.Discard)
		_ = session.Close()
		if err != nil && !errors.Is(err, errKilled) {
			p.t.Fatalf("IMPORTER: attempt %d, after step %d: %v", n, step, err)
		}
		p.try(fmt.Sprintf("import %d, after step %d", n, step))
		state := p.state()
		if state.UnfinishedImport != (state.AuthEnabled && err != nil) {
			p.t.Fatalf("attempt %d has ended with %v, and the status has %+v", n, err, state)
		}
		if err == nil {
			return n
		}
	}
}

func (p *importPhase) checkEnd(kills, want int) {
	if kills != want {
		p.t.Errorf("the import was killed %d times, want %d", kills, want)
	}
	for i, f := range p.followers {
		if f("secret") == nil {
			p.t.Errorf("LOGIN: the older connection %d has got a key of the file", i)
		}
	}
	p.check(p.follow(&guest{daemon: 1, at: "native", user: "reader"})("secret"))
}

func TestDoorsDuringImport(t *testing.T) {
	testlong.Test(t, "many calls")
	p := newImportPhase(t)
	isBatch := func(_, _ int, r *datajson.Request) bool { return len(r.Lines) > 0 }
	p.checkEnd(p.run(backup.ImportOptions{Replace: true}, isBatch), 3)
}

// Each attempt begins again, and gets one step further: cancel, check, begin, three batches, users, commit.
func TestDoorsDuringExactImport(t *testing.T) {
	testlong.Test(t, "many calls")
	p := newImportPhase(t)
	const steps = 8
	isNext := func(n, step int, _ *datajson.Request) bool {
		hasUsers := n == steps-1 // the last attempt that is killed finds them in place
		return n < steps && (step == n+1 || (hasUsers && step == n))
	}
	p.checkEnd(p.run(backup.ImportOptions{Exact: true}, isNext), steps)
}

// An import can bring users that the password file has, too. The status names them for "doctor".
func TestAmbiguousUsers(t *testing.T) {
	s := newSiteWith(t, true, map[string]string{"users": aliceSecret + "root:abNANd1rDfiNc\n"},
		plainPort+`AllowedAuthMethods = "NULL PWORD"; AccessPasswordFile = DIR/users`)
	s.check(s.attempt(adminDoors[1], &guest{at: "admin"}))
	session := s.openSession(&guest{at: "unix"})
	defer session.Close()
	o := backup.ImportOptions{Edited: true, Replace: true}
	s.check(backup.Import(s.ctx, session, strings.NewReader(secretsFile()), o, io.Discard))
	s.check(s.attempt(nativeDoors[1], &guest{at: "unix"}))
	s.contains(fmt.Sprint(s.dataState(0).AmbiguousUsers), "[root]")
	s.write("users", aliceSecret)
	s.reload(0)
	s.contains(fmt.Sprint(s.dataState(0).AmbiguousUsers), "[]")
}
