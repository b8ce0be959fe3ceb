// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"fmt"
	"testing"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/session"
)

// In these tests, each password is its own hash.

// usersCluster has three voters with ports for etcd's clients, and root with the password "one".
func usersCluster(t *testing.T) *cluster {
	c := newTunedCluster(t, func(cfg *Config) {
		cfg.DataVoters = []string{"a", "b", "c"}
		cfg.EtcdPort = true
	}, "a", "b", "c")
	c.announcePort(0, false)
	c.changeUsers(data.AuthChange{Do: data.AuthAddUser, User: "root", Hash: "one"})
	c.changeUsers(data.AuthChange{Do: data.AuthGrantRole, User: "root", Role: "root"})
	return c
}

var (
	enableUsers = data.AuthChange{Do: data.AuthEnable}
	newPassword = data.AuthChange{Do: data.AuthSetPassword, User: "root", Hash: "two"}
)

// changeUsers makes a change at the first daemon.
func (c *cluster) changeUsers(change data.AuthChange) {
	c.t.Helper()
	n := c.nodes[0]
	call := &dataserver.Call{Do: dataserver.CallUpdate, Pass: dataserver.RootPass}
	call.Update = data.StoreUpdate{Do: data.StoreAuth, Auth: &change}
	c.startCalls(call)
	for range 5 {
		c.Pass(10 * time.Millisecond)
		n.apply() // also if the cluster lags
		c.after(0)
	}
	err := call.Finish()
	if err != nil || call.Result == nil {
		c.t.Fatalf("%+v: %v", change, err)
	}
}

// setPasswords gives a daemon the methods NULL and PWORD. A nil map stands for a missing file.
func (c *cluster) setPasswords(node int, users map[string]string) {
	c.setAccess(node, nil, session.Null(), session.AuthMethod{
		Name: frame.AuthPassword, CredentialBytes: frame.PasswordCredentials(false), Answer: true,
		Hash: func(user string) string { return users[user] }, HasFile: users != nil,
	})
}

// beginLogin makes a handshake up to the list of methods.
func (c *cluster) beginLogin(node int) *testConn {
	k := c.dial(node)
	c.send(k, (&frame.Connect{Version: frame.Ours, User: fmt.Sprint("u", k.id)}).Append(nil))
	return k
}

func (c *cluster) sendPassword(k *testConn, user, password string) *testConn {
	choice, _ := frame.AppendAuthChoice(nil, frame.AuthPassword)
	c.send(k, append(choice, frame.EncodePassword(user, password, false)...))
	c.Pass(50 * time.Millisecond)
	return k
}

func (c *cluster) logIn(node int, user, password string) *testConn {
	return c.sendPassword(c.beginLogin(node), user, password)
}

// wantSession checks the waiting passwords. want is the reason of the session's end, "open" or "login".
func (c *cluster) wantSession(rule string, k *testConn, want string) {
	c.t.Helper()
	n := c.nodes[k.node]
	for _, l := range n.logins {
		n.m.HandleLogin(c.Now, l.Session, l.Hash == l.Password, nil, &n.fx)
	}
	n.logins = nil
	c.after(k.node)
	got := k.reason
	if conn := n.m.conns[k.id]; conn != nil {
		got = cmp.Or(got, conn.session.State().String())
	}
	if got != want {
		c.t.Errorf("%s: the session is %q, want %q", rule, got, want)
	}
}

func TestLoginNeedsMajority(t *testing.T) {
	c := usersCluster(t)
	c.changeUsers(enableUsers)
	c.setPasswords(2, map[string]string{"alice": "secret"})
	earlier := c.logIn(2, "root", "one")
	c.wantSession("MAJORITY", earlier, "open")
	c.side[2] = 1
	unnoticed := c.logIn(2, "root", "one") // the daemon does not know of the cut yet
	c.wantSession("MAJORITY", unnoticed, "login")
	c.Pass(6 * time.Second)
	c.wantSession("MAJORITY", unnoticed, "login-later")
	c.changeUsers(newPassword)
	for _, try := range [][2]string{{"root", "one"}, {"root", "two"}, {"new", "one"}} {
		c.wantSession("MAJORITY", c.logIn(2, try[0], try[1]), "login-later")
	}
	c.wantSession("MAJORITY", earlier, "open")
	c.wantSession("FILE", c.logIn(2, "alice", "secret"), "open")
	c.side[2] = 0
	c.Pass(2 * time.Second)
	c.wantSession("MAJORITY", c.logIn(2, "root", "one"), "auth")
	c.wantSession("MAJORITY", c.logIn(2, "root", "two"), "open")
}

// A daemon that is cut off cannot know that authentication is still off.
func TestLoginAtDaemonThatMissedEnable(t *testing.T) {
	c := usersCluster(t)
	c.wantSession("OFFER", c.logIn(2, "root", "one"), "auth")
	c.side[2] = 1
	c.Pass(2 * time.Second)
	c.changeUsers(enableUsers)
	c.wantSession("OFFER", c.logIn(2, "root", "one"), "login-later")
}

func TestLoginWaitsForLaggingState(t *testing.T) {
	c := usersCluster(t)
	c.changeUsers(enableUsers)
	c.lags = true
	c.changeUsers(newPassword)
	old := c.logIn(2, "root", "one")
	present := c.logIn(2, "root", "two")
	c.wantSession("NEWEST", old, "login")
	c.lags = false
	c.nodes[2].apply()
	c.after(2)
	c.Pass(50 * time.Millisecond)
	c.wantSession("NEWEST", old, "auth")
	c.wantSession("NEWEST", present, "open")
}

func TestUserChangesDuringLogin(t *testing.T) {
	c := usersCluster(t)
	c.changeUsers(enableUsers)
	k := c.logIn(2, "root", "one")
	c.changeUsers(newPassword)
	c.wantSession("CHANGED", k, "login-later")

	c.setPasswords(1, map[string]string{"alice": "secret"})
	early := c.beginLogin(1)
	checked := c.logIn(1, "alice", "secret")
	c.setPasswords(1, map[string]string{})
	c.wantSession("CHANGED", checked, "login-later")
	c.wantSession("CHANGED", c.sendPassword(early, "alice", "secret"), "auth")
}

func TestUserLeavesPasswordFile(t *testing.T) {
	c := usersCluster(t)
	c.changeUsers(enableUsers)
	c.setPasswords(0, map[string]string{"alice": "secret", "bob": "secret"})
	alice := c.logIn(0, "alice", "secret")
	bob := c.logIn(0, "bob", "secret")
	guest := c.logIn(0, "root", "one")
	anonymous := c.beginLogin(0)
	c.send(anonymous, nullChoice)
	c.wantSession("REMOVED", bob, "open")
	c.setPasswords(0, nil)
	c.wantSession("UNREAD", bob, "open")
	c.setPasswords(0, map[string]string{"alice": "other"})
	c.wantSession("REMOVED", bob, "user-removed")
	for _, k := range []*testConn{alice, guest, anonymous} {
		c.wantSession("REMOVED", k, "open")
	}
}

// A wrong password takes the same steps and has the same end, whether or not the password file has the name.
func TestWrongPasswordHidesNames(t *testing.T) {
	c := usersCluster(t)
	c.changeUsers(enableUsers)
	c.setPasswords(2, map[string]string{"alice": "secret"})
	try := func(wait time.Duration, want string) {
		t.Helper()
		keys := []*testConn{c.logIn(2, "alice", "wrong"), c.logIn(2, "nobody", "wrong")}
		checks := len(c.nodes[2].logins)
		c.wantSession("NAMES", keys[0], "login")
		c.Pass(wait)
		checks += len(c.nodes[2].logins)
		for _, k := range keys {
			c.wantSession("NAMES", k, want)
		}
		if checks != 2 {
			t.Errorf("NAMES: %d checks of 2 passwords", checks)
		}
	}
	try(50*time.Millisecond, "auth")
	c.side[2] = 1
	try(6*time.Second, "login-later") // the daemon does not know of the cut yet
	keys := []*testConn{c.logIn(2, "alice", "wrong"), c.logIn(2, "nobody", "wrong")}
	if len(c.nodes[2].logins) != 2 {
		t.Error("NAMES: without a majority, a password skips the check")
	}
	for _, k := range keys {
		c.wantSession("NAMES", k, "login-later")
	}
}

// Another daemon's port can have added users. A cluster without the store keeps its handshake.
func TestLoginAtDaemonWithoutPort(t *testing.T) {
	for _, hasStore := range []bool{false, true} {
		c := dataCluster(t, "a", "b", "c")
		want := "auth"
		if hasStore {
			c.announcePort(0, false)
			want = "login-later"
		}
		c.wantSession("OFFER", c.logIn(2, "root", "one"), "auth")
		c.side[2] = 1
		c.Pass(2 * time.Second)
		c.wantSession("OFFER", c.logIn(2, "root", "one"), want)
	}
}
