// SPDX-License-Identifier: Apache-2.0

package session

import (
	"net/netip"
	"reflect"
	"strings"
	"testing"

	"evensong/internal/proto/access"
	"evensong/internal/proto/frame"
)

func multicast(t frame.Type, data string, groups ...string) string {
	var names frame.Groups
	for _, g := range groups {
		names = frame.AppendName(names, g)
	}
	return message(frame.LittleEndian, t, "#u#d", int32(len(groups)), int32(len(data)), frame.NewHint(7, frame.LittleEndian), string(names)+data)
}

func deny(group string, points ...access.Point) access.Rule {
	r := access.Rule{Points: access.PointsOf(points...)}
	if group != "" {
		r.Group = []access.Pattern{access.Pattern(group)}
	}
	return r
}

// TestRefusedRequests: a request that the access rules refuse has no effect. The client gets all of it back.
func TestRefusedRequests(t *testing.T) {
	cfg := config(Null())
	cfg.Rules = &access.Rules{List: []access.Rule{
		deny("secret*", access.Join, access.Multicast), deny("chat", access.Leave), deny("#boss#*", access.Send), deny("#*", access.Multicast),
	}}
	for _, row := range []struct {
		in   string
		want string // start of the only op
	}{
		{string(frame.AppendJoin(nil, "#u#d", "chat")), `join "chat"`},
		{string(frame.AppendJoin(nil, "#u#d", "secrets")), `refused join "secrets" JOIN hint=80000080 ["secrets"] ""`},
		{string(frame.AppendLeave(nil, "#u#d", "chat")), `refused leave "chat" LEAVE`},
		{string(frame.AppendLeave(nil, "#u#d", "secrets")), `leave "secrets"`},
		{multicast(frame.TypeAgreed, "hi", "chat", "other"), `multicast Agreed`},
		{multicast(frame.TypeAgreed, "hi", "chat", "secret"), `refused multicast "secret" AGREED hint=80070080 ["chat" "secret"] "hi"`},
		{multicast(frame.TypeSafe|frame.TypeSelfDiscard, "hi", "#boss#d"), `refused send "#boss#d" SAFE|SELF_DISCARD hint=80070080 ["#boss#d"] "hi"`},
		{multicast(frame.TypeSafe, "hi", "#boss#e", "chat"), `refused send "#boss#e"`},
		{multicast(frame.TypeSafe, "hi", "#bob#d"), `multicast Safe`},
		{multicast(frame.TypeSafe, "hi"), `multicast Safe`}, // to a session that does not exist
	} {
		for _, piece := range []int{1 << 20, 11} {
			d := openWith(t, cfg)
			d.feedPieces(row.in, piece, unlimited)
			if len(d.ops) != 1 || !strings.HasPrefix(strings.ToLower(d.ops[0]), strings.ToLower(row.want)) || len(d.out) > 0 || d.close != Running {
				t.Errorf("got %q %q %v, want %q", d.ops, d.out, d.close, row.want)
			}
		}
	}
}

// TestRefusalSaysWhat: the log names the method that refused a client, or the error in the client's choice.
func TestRefusalSaysWhat(t *testing.T) {
	proves := pword
	proves.Hash = func(string) string { return "secret" }
	guess := "m\ne" + strings.Repeat("\x00", 29) + "guess\x00\x00\x00"
	for _, row := range []struct {
		what string
		cfg  *Config
		in   string
		want string
	}{
		{"wrong password", config(proves), connect("u") + choice("PWORD") + guess, `method PWORD refused the user "m\ne"`},
		{"wrong password and network", config(ipNo, proves), connect("u") + choice("IP", "PWORD") + guess, `method IP refused the client, method PWORD refused the user "m\ne"`},
		{"Evensong protocol", config(proves), hello("u") + nativeChoice("PWORD") + string(frame.AppendNativeCredentials(nil, "PWORD", []byte(guess))), `method PWORD refused the user "m\ne"`},
		{"Evensong protocol, odd credentials", config(proves), hello("u") + nativeChoice("PWORD") + string(frame.AppendNativeCredentials(nil, "PWORD", []byte("x"))), "method PWORD refused the client"},
		{"not offered", config(Null()), connect("u") + choice("KERB"), `this daemon does not offer the authentication method "KERB"`},
		{"nothing", config(Null()), connect("u") + strings.Repeat("\x00", 90), "the client chose no authentication method"},
		{"not chosen", config(Null(), required(proves)), connect("u") + choice("NULL"), `this daemon requires the authentication method "PWORD"`},
		{"old client", config(Null(), required(proves)), "\x03\x0f\x02\x01\x01u", `this daemon requires the authentication method "PWORD"; upgrade the client, which does not support authentication methods`},
	} {
		d := newDriver(t, row.cfg)
		d.feed([]byte(row.in), unlimited)
		if d.close != ReasonAuth || d.m.Detail() != row.want {
			t.Errorf("%s: %v, %q; want %q", row.what, d.close, d.m.Detail(), row.want)
		}
	}
}

// TestRefusedOpen: access rules can match the user, the client's address, and the proved name.
func TestRefusedOpen(t *testing.T) {
	proves := pword
	proves.Hash = func(string) string { return "secret" }
	creds := "me" + strings.Repeat("\x00", 30) + "secret\x00\x00"
	for _, row := range []struct {
		what string
		rule access.Rule
		ok   bool
	}{
		{"another user", access.Rule{User: []access.Pattern{"x*"}}, true},
		{"this user", access.Rule{User: []access.Pattern{"u"}}, false},
		{"this network", access.Rule{From: []access.From{{Net: netip.MustParsePrefix("192.0.2.0/24")}}}, false},
		{"Unix sockets", access.Rule{From: []access.From{{Unix: true}}}, true},
		{"PWORD", access.Rule{Method: []string{"PWORD"}}, false},
		{"IP", access.Rule{Method: []string{"IP"}}, true},
		{"name", access.Rule{Name: []access.Pattern{"me"}}, false},
		{"another name", access.Rule{Name: []access.Pattern{"you"}}, true},
		{"users of the system", access.Rule{UID: []access.UIDs{{Low: 0, High: 1 << 31}}}, true},
	} {
		row.rule.Points = access.AllPoints
		cfg := config(Null(), ipYes, proves)
		cfg.Rules = &access.Rules{List: []access.Rule{row.rule}}
		d := newDriver(t, cfg)
		d.feed([]byte(connect("u")+choice("PWORD", "NULL")+creds), unlimited)
		want, answer := Reason(Running), "\x01"+accepted
		if !row.ok {
			want, answer = ReasonRules, "\x01\xf7"
		}
		if d.close != want || !strings.HasSuffix(string(d.out), answer) {
			t.Errorf("%s: %v %q", row.what, d.close, d.out)
		}
		if got := d.m.Proved(); got != "me" {
			t.Errorf("proved %q", got)
		}
	}
}

// TestUserOfSocket: a client at a Unix socket has no address. Its user is known if the shell has called HandleUser.
func TestUserOfSocket(t *testing.T) {
	cfg := config(Null())
	cfg.Rules = &access.Rules{Deny: true, List: []access.Rule{
		{Points: access.AllPoints, From: []access.From{{Net: netip.MustParsePrefix("0.0.0.0/0")}}},
		{Allow: true, Points: access.AllPoints, UID: []access.UIDs{{Low: 7, High: 7}}},
	}}
	for uid, want := range map[int]Reason{-1: ReasonRules, 6: ReasonRules, 7: Running} {
		d := &driver{t: t, m: New(cfg, netip.Addr{}, 0)}
		if uid >= 0 {
			d.m.HandleUser(uint32(uid))
		}
		d.feed([]byte(connect("u")+choice("NULL")), unlimited)
		if d.close != want {
			t.Errorf("user %d: %v", uid, d.close)
		}
	}
}

// TestReconfigure: new rules apply to existing sessions at once. New methods apply to clients that have not received
// the list of methods.
func TestReconfigure(t *testing.T) {
	old, strict := config(Null()), config(Null(), required(ipNo))
	strict.Rules = &access.Rules{List: []access.Rule{deny("g", access.Join)}}
	join := []byte(frame.AppendJoin(nil, "#u#d", "g"))

	there := openWith(t, old)
	there.m.Reconfigure(strict)
	there.feed(join, unlimited)
	if there.close != Running || len(there.ops) != 1 || !strings.HasPrefix(there.ops[0], "refused join") {
		t.Errorf("open: %q %v", there.ops, there.close)
	}
	if ok, _ := there.m.May(access.See, []byte("g")); !ok {
		t.Error("a rule about joins decides about seeing")
	}
	there.m.Reconfigure(old)
	there.ops = nil
	there.feed(join, unlimited)
	if !reflect.DeepEqual(there.ops, []string{`join "g"`}) {
		t.Errorf("and back: %q", there.ops)
	}

	asked := newDriver(t, old)
	asked.feed([]byte(connect("u")), unlimited)
	asked.m.Reconfigure(strict)
	asked.feed([]byte(choice("NULL")+string(join)), unlimited)
	if asked.close != Running || !strings.HasPrefix(asked.ops[len(asked.ops)-1], "refused join") {
		t.Errorf("asked before: %q %v", asked.ops, asked.close)
	}

	early := newDriver(t, old)
	early.feed([]byte(connect("u")[:3]), unlimited)
	early.m.Reconfigure(strict)
	early.feed([]byte(connect("u")[3:]+choice("NULL")), unlimited)
	if early.close != ReasonAuth {
		t.Errorf("not asked before: %v", early.close)
	}
}

// TestRefusalAllocatesNothing: checking a request allocates nothing, whether the rules permit or refuse it.
func TestRefusalAllocatesNothing(t *testing.T) {
	cfg := config(Null())
	cfg.Rules = &access.Rules{List: []access.Rule{deny("no*", access.Multicast)}}
	d := openWith(t, cfg)
	for _, group := range []string{"nobody", "yes"} {
		in := []byte(multicast(frame.TypeAgreed, "data", group))
		var fx Effects
		d.m.HandleInput(0, in, unlimited, &fx)
		fx.Reset()
		if n := testing.AllocsPerRun(100, func() {
			d.m.HandleInput(0, in, unlimited, &fx)
			fx.Reset()
		}); n != 0 {
			t.Errorf("%s: %v allocations", group, n)
		}
	}
}

// TestTLSOfClients: a daemon that requires TLS refuses a client without it over a network, in the client's protocol,
// before the authentication. For a client with TLS, access rules can match the name in its certificate.
func TestTLSOfClients(t *testing.T) {
	network := netip.MustParseAddr("192.0.2.1")
	hello := string((&frame.NativeHello{User: "u", Program: "test"}).Append(nil))
	for _, row := range []struct {
		what     string
		required bool
		peer     netip.Addr
		secure   bool
		cert, in string
		close    Reason
		out      string // its beginning
	}{
		{"plain", true, network, false, "", connect("u"), ReasonPlain, "\xf7"},
		{"plain, Evensong protocol", true, network, false, "", hello, ReasonPlain, ""},
		{"plain, beginning only", true, network, false, "", connect("u")[:3], Running, ""},
		{"plain, illegal", true, network, false, "", "\x80\x00\x00\x01\x03old", ReasonVersion, "\xf9"},
		{"plain, not required", false, network, false, "", connect("u") + choice("NULL"), Running, "\x05NULL "},
		{"Unix socket", true, netip.Addr{}, false, "", connect("u") + choice("NULL"), Running, "\x05NULL "},
		{"TLS", true, network, true, "", connect("u") + choice("NULL"), Running, "\x05NULL "},
		{"TLS in TLS", true, network, true, "", "\x16\x03\x01", ReasonTLS, "\x15\x03\x03\x00\x02\x02\x28"},
		{"TLS, certificate", true, network, true, "mallory", connect("u") + choice("NULL"), ReasonRules, "\x05NULL \xf7"},
		{"TLS, another certificate", true, network, true, "alice", connect("u") + choice("NULL"), Running, "\x05NULL "},
	} {
		cfg := config(Null())
		cfg.TLSRequired = row.required
		cfg.Rules = &access.Rules{List: []access.Rule{{Points: access.AllPoints, Cert: []access.Pattern{"mal*"}}}}
		d := &driver{t: t, m: New(cfg, row.peer, 0)}
		if row.secure {
			d.m.HandleTLS(access.CertName{Text: row.cert})
		}
		d.feed([]byte(row.in), unlimited)
		if d.close != row.close || !strings.HasPrefix(string(d.out), row.out) {
			t.Errorf("%s: %v, out %q; want %v, %q", row.what, d.close, d.out, row.close, row.out)
		}
		if row.what == "plain, Evensong protocol" && !strings.Contains(string(d.out), "use TLS with evensongs://") {
			t.Errorf("%s: told %q", row.what, d.out)
		}
		if cert, secure := d.m.TLS(); cert.Text != row.cert || secure != row.secure {
			t.Errorf("%s: TLS() = %q, %v", row.what, cert.Text, secure)
		}
	}

	d := newDriver(t, config(Null()))
	d.m.RefuseTLS(0, "because", &d.fx)
	if d.m.State() != StateClosed || d.fx.Close != ReasonTLSFailed || d.m.Detail() != "because" || len(d.fx.Out) > 0 {
		t.Errorf("refused: %v %v %q %q", d.m.State(), d.fx.Close, d.m.Detail(), d.fx.Out)
	}
	d.m.RefuseTLS(0, "again", &d.fx)
	if d.m.Detail() != "because" {
		t.Errorf("refused again: %q", d.m.Detail())
	}

	// After a reload, a new requirement of TLS applies to new clients only.
	required := config(Null())
	required.TLSRequired = true
	begun, fresh := openWith(t, config(Null())), New(config(Null()), network, 0)
	begun.m.Reconfigure(required)
	fresh.Reconfigure(required)
	var fx Effects
	fresh.HandleInput(0, []byte(connect("u")), unlimited, &fx)
	if begun.m.State() != StateOpen || fx.Close != ReasonPlain {
		t.Errorf("after a reload: %v, %v", begun.m.State(), fx.Close)
	}
}
