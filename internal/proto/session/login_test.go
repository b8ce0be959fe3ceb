// SPDX-License-Identifier: Apache-2.0

package session

import (
	"errors"
	"net/netip"
	"testing"

	"evensong/internal/proto/frame"
)

// inLogin returns a session that has received a password byte by byte, and waits for the verdict.
func inLogin(t *testing.T, method, user, password string) (*Machine, *Effects) {
	t.Helper()
	hash := func(user string) string { return "hash of " + user }
	cfg := &Config{Daemon: "d", Methods: []AuthMethod{{Name: "PWORD", CredentialBytes: 40, Answer: true, Hash: hash}}}
	m := New(cfg, netip.Addr{}, 0)
	fx := &Effects{}
	m.HandleInput(0, (&frame.Connect{Version: frame.Ours, User: "u"}).Append(nil), 0, fx)
	m.NameDecided(0, "u", 0, fx)
	if got := string(fx.Out[1:]); got != "PWORD PWORD-LONG " {
		t.Fatalf("offered: %q", got)
	}
	fx.Reset()
	choice, _ := frame.AppendAuthChoice(nil, method)
	for _, b := range append(choice, frame.EncodePassword(user, password, method != "PWORD")...) {
		m.HandleInput(0, []byte{b}, 0, fx)
	}
	want := Login{User: user, Password: password, Hash: hash(user)}
	if len(fx.Ops) != 1 || *fx.Ops[0].Login != want || len(fx.Out) > 0 {
		t.Fatalf("effects %+v, want only %+v", fx, want)
	}
	if n := m.HandleInput(0, []byte("early"), 100, fx); n != 0 || m.CheckInvariants() != nil {
		t.Fatalf("before the verdict: %d bytes taken, %v", n, m.CheckInvariants())
	}
	fx.Reset()
	return m, fx
}

func TestLoginWaitsForItsVerdict(t *testing.T) {
	m, fx := inLogin(t, "PWORD-LONG", "a-user-with-more-than-thirty-two-bytes", "a long password")
	m.LoginDecided(0, true, nil, fx)
	if m.State() != StateOpen || fx.Out[0] != 1 || m.Proved() != "a-user-with-more-than-thirty-two-bytes" {
		t.Errorf("right: %v as %q, answer %v", m.State(), m.Proved(), fx.Out)
	}
	m, fx = inLogin(t, "PWORD", "alice", "password")
	m.LoginDecided(0, false, nil, fx)
	if fx.Close != ReasonAuth || fx.Out[0] != 0 || m.Proved() != "" {
		t.Errorf("wrong: %v as %q, answer %v", fx.Close, m.Proved(), fx.Out)
	}
	m, fx = inLogin(t, "PWORD", "alice", "password")
	m.LoginDecided(0, false, errors.New("busy"), fx)
	later := string([]byte{1, frame.ErrRejectQuota.Byte()})
	if fx.Close != ReasonQuota || m.Detail() != "busy" || string(fx.Out) != later {
		t.Errorf("not checked: %v, %q, answer %v", fx.Close, m.Detail(), fx.Out)
	}
	m, fx = inLogin(t, "PWORD", "alice", "password")
	m.Advance(m.Deadline(), fx)
	m.LoginDecided(DefaultAuthTimeout, true, nil, fx)
	if fx.Close != ReasonLoginLater || m.State() != StateClosed || string(fx.Out) != later {
		t.Errorf("too late: %v, %v, answer %v", fx.Close, m.State(), fx.Out)
	}
}
