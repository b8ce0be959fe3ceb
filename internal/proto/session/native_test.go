// SPDX-License-Identifier: Apache-2.0

package session

import (
	"bytes"
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"evensong/internal/proto/access"
	"evensong/internal/proto/advice"
	"evensong/internal/proto/buf"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
)

func nativeOpString(op *Op) string {
	switch op.Kind {
	case OpMulticast:
		return fmt.Sprintf("cast %d %v %v hint=%x %q %s", op.Request, op.Service, op.Type, op.Hint, op.Names.Strings(),
			dataString(op.Data))
	case OpEvict:
		return fmt.Sprintf("evict %d %q %q %v", op.Request, op.Group, op.Member, op.View)
	case OpListGroups:
		return fmt.Sprintf("list groups %d after %q most %d", op.Request, op.Group, op.Most)
	case OpListMembers:
		return fmt.Sprintf("list members %d of %q from %d most %d", op.Request, op.Group, op.First, op.Most)
	case OpPing:
		return "ping"
	}
	return fmt.Sprintf("%v %d %q", op.Kind, op.Request, op.Group)
}

func hello(user string, caps ...string) string {
	h := frame.NativeHello{Membership: true, User: user, Program: "test", Capabilities: caps}
	return string(h.Append(nil))
}

func allCaps(user string) string {
	return hello(user, frame.NativeCapEvict, frame.NativeCapQuery, frame.NativeCapReceipt)
}

func nativeChoice(methods ...string) string { return string(frame.AppendNativeChoice(nil, methods...)) }

// heard describes the frames that the daemon has written.
func heard(t *testing.T, out []byte) (list []string) {
	t.Helper()
	for len(out) > 0 {
		h, fault := frame.ParseNativeHeader(out)
		if fault != frame.NativeFine || len(out) < frame.NativeHeaderSize+h.Length {
			t.Fatalf("%x is no frame: %v", out, fault)
		}
		body := out[frame.NativeHeaderSize : frame.NativeHeaderSize+h.Length]
		text := h.Type.String()
		switch h.Type {
		case frame.NativeMethods:
			m, _ := frame.ParseNativeMethods(body)
			text += fmt.Sprint(m)
		case frame.NativeClose:
			c, fault := frame.ParseNativeClose(body)
			if fault != frame.NativeFine {
				t.Fatal(fault)
			}
			text += fmt.Sprintf(" %d %s: %s", int(c.Code), c.Reason, c.Sentence)
		case frame.NativeReject:
			r, _ := frame.ParseNativeReject(body)
			text += fmt.Sprintf(" %d %d %v %q", r.Request, int(r.Code), r.Type, r.Group)
		case frame.NativePong:
			text += fmt.Sprintf(" %x", body)
		default:
		}
		list = append(list, text)
		out = out[frame.NativeHeaderSize+h.Length:]
	}
	return list
}

// TestNativeHandshake: each row arrives in one write and byte by byte, with the name decided at once and later.
func TestNativeHandshake(t *testing.T) {
	null := config(Null())
	est := "established #u#d memb=true v=0.0.0"
	longest := strings.Repeat("ü", 126) // 252 of 252 bytes
	creds := func(user, pw string) string {
		return string(frame.AppendNativeCredentials(nil, "PWORD", frame.EncodePassword(user, pw, false)))
	}
	rows := []struct {
		what   string
		cfg    *Config
		in     string
		decide func(string) (string, frame.Code)
		out    []string // their beginnings
		ops    []string
		close  Reason
	}{
		{what: "plain", in: hello("u") + nativeChoice("NULL"), out: []string{"METHODS[{NULL false false}]"}, ops: []string{`name "u"`, est}},
		{what: "invented name", in: hello("") + nativeChoice("NULL"), out: []string{"METHODS"}, ops: []string{`name ""`, "established #r1-1#d memb=true v=0.0.0"}},
		{what: "longest name", in: hello(longest) + nativeChoice("NULL"), out: []string{"METHODS"}, ops: []string{fmt.Sprintf("name %q", longest), "established #" + longest + "#d memb=true v=0.0.0"}},
		{what: "too long a name", in: hello(longest + "x"), decide: methodNo, out: []string{"CLOSE -5 illegal-name: invalid user name"}, close: ReasonIllegalName},
		{what: "short mark", in: hello("!1"), decide: methodNo, out: []string{"CLOSE -5 illegal-name"}, close: ReasonIllegalName},
		{what: "number sign", in: hello("a#b"), decide: methodNo, out: []string{"CLOSE -5 illegal-name"}, close: ReasonIllegalName},
		{what: "not unique", in: hello("u") + nativeChoice("NULL"), decide: func(string) (string, frame.Code) { return "", frame.ErrRejectNotUnique },
			out: []string{"CLOSE -6 not-unique"}, ops: []string{`name "u"`}, close: ReasonNotUnique},
		{what: "unknown capability", in: hello("u", "query", "time-travel"), decide: methodNo, out: []string{`CLOSE -7 capability: this daemon does not offer the capability "time-travel"; it offers ["evict" "query" "receipt" "primary" "data"]`}, close: ReasonCapability},
		{what: "version", in: "EVS\x02", decide: methodNo, out: []string{"CLOSE -7 own-version: the client uses version 2 of the Evensong protocol; this daemon supports version 1"}, close: ReasonNativeVersion},
		{what: "huge hello", in: "EVS\x01\xff\xff\xff\xff", decide: methodNo, out: []string{"CLOSE -13 malformed: hello: the length"}, close: ReasonMalformed},
		{what: "hello with rubbish", in: "EVS\x01\x01\x00\x00\x00\x00", decide: methodNo, out: []string{"CLOSE -13 malformed: hello: the frame ends inside a field"}, close: ReasonMalformed},
		{what: "no method", cfg: config(), in: hello("u"), out: []string{"CLOSE -9 no-auth-method"}, ops: []string{`name "u"`}, close: ReasonNoMethod},
		{what: "unknown method", in: hello("u") + nativeChoice("KERB"), out: []string{"METHODS", `CLOSE -9 auth: this daemon does not offer the authentication method "KERB"`}, ops: []string{`name "u"`}, close: ReasonAuth},
		{what: "nothing chosen", in: hello("u") + nativeChoice(), out: []string{"METHODS", "CLOSE -9 auth: the client chose no authentication method"}, ops: []string{`name "u"`}, close: ReasonAuth},
		{what: "unlisted method", cfg: config(Null(), unlisted(ipNo)), in: hello("u") + nativeChoice("NULL"), out: []string{"METHODS[{NULL false false}]", "CLOSE -9 auth"}, ops: []string{`name "u"`}, close: ReasonAuth},
		{what: "required runs", cfg: config(Null(), required(ipNo)), in: hello("u") + nativeChoice("NULL"), out: []string{"METHODS[{NULL false false} {IP false true}]", "CLOSE -9 auth"}, ops: []string{`name "u"`}, close: ReasonAuth},
		{what: "required with credentials", cfg: config(Null(), required(pword)), in: hello("u") + nativeChoice("NULL"), out: []string{"METHODS", `CLOSE -9 auth: this daemon requires the authentication method "PWORD"`}, ops: []string{`name "u"`}, close: ReasonAuth},
		{what: "password", cfg: config(Null(), pword), in: hello("u") + nativeChoice("PWORD", "PWORD", "NULL") + creds("me", "secret"), out: []string{"METHODS[{NULL false false} {PWORD true false}]"}, ops: []string{`name "u"`, est}},
		{what: "wrong password", cfg: config(pword), in: hello("u") + nativeChoice("PWORD") + creds("me", "x"), out: []string{"METHODS", "CLOSE -9 auth"}, ops: []string{`name "u"`}, close: ReasonAuth},
		{what: "credentials of another", cfg: config(pword), in: hello("u") + nativeChoice("PWORD") + string(frame.AppendNativeCredentials(nil, "X", nil)),
			out: []string{"METHODS", `CLOSE -9 auth: the client sent credentials for the authentication method "X" instead of "PWORD"`}, ops: []string{`name "u"`}, close: ReasonAuth},
		{what: "join before the welcome", in: hello("u") + string(frame.AppendNativeJoin(nil, 1, "g")), out: []string{"METHODS", "CLOSE -13 malformed: JOIN: the frame type"}, ops: []string{`name "u"`}, close: ReasonMalformed},
		{what: "choice in pieces", in: hello("u") + "\x01\x00\x00\x00\x10\x01\x01\x00x", out: []string{"METHODS", "CLOSE -13 malformed: CHOICE: wrong stream number"}, ops: []string{`name "u"`}, close: ReasonMalformed},
		{what: "rules", cfg: &Config{Daemon: "d", Methods: []AuthMethod{Null()}, Rules: &access.Rules{List: []access.Rule{{Points: access.PointsOf(access.Open)}}}, Buffers: new(buf.Pool)},
			in: hello("u") + nativeChoice("NULL"), out: []string{"METHODS", "CLOSE -9 rules"}, ops: []string{`name "u"`, `refused open "" 0x0 hint=00000000 [] ""`}, close: ReasonRules},
	}
	for _, r := range rows {
		for _, step := range []int{1, 3, 1 << 20} {
			for _, later := range []bool{false, true} {
				d := newDriver(t, cmp.Or(r.cfg, null))
				d.decide, d.later = r.decide, later
				d.feedPieces(r.in, step, unlimited)
				if d.pending != nil {
					d.answer()
					d.feed(nil, unlimited)
				}
				got := heard(t, d.out)
				ok := slices.EqualFunc(got, r.out, strings.HasPrefix)
				if !ok || !reflect.DeepEqual(d.ops, r.ops) || d.close != r.close {
					t.Errorf("%s (steps of %d, later %v): %q %q %v, want %q %q %v", r.what, step, later, got, d.ops, d.close, r.out, r.ops, r.close)
				}
			}
		}
	}
}

// nativeOpen returns an open session that has requested all capabilities.
func nativeOpen(t *testing.T, cfg *Config) *driver {
	t.Helper()
	d := newDriver(t, cfg)
	d.feed([]byte(allCaps("u")+nativeChoice("NULL")), unlimited)
	if d.m.State() != StateOpen || !d.m.Native() {
		t.Fatalf("state %v", d.m.State())
	}
	d.out, d.ops = nil, nil
	return d
}

func TestNativeRequests(t *testing.T) {
	hint := frame.NewHint(7, frame.LittleEndian)
	id := evs.ViewID{1, 2, 3}
	big := bytes.Repeat([]byte("0123456789"), 40_000)
	cast := func(request uint32, typ frame.Type, data []byte, groups ...string) string {
		return string(frame.AppendNativeMulticast(nil, 5, request, typ, hint, groups, data))
	}
	for _, r := range []struct {
		what, in string
		out, ops []string
		close    Reason
	}{
		{what: "join", in: string(frame.AppendNativeJoin(nil, 1, "grün")), ops: []string{`join 1 "grün"`}},
		{what: "leave", in: string(frame.AppendNativeLeave(nil, 0, "g")), ops: []string{`leave "g"`}},
		{what: "illegal join", in: string(frame.AppendNativeJoin(nil, 9, "#x")), out: []string{`REJECT 9 -14 JOIN "#x"`}},
		{what: "illegal leave", in: string(frame.AppendNativeLeave(nil, 0, "")), out: []string{`REJECT 0 -14 LEAVE ""`}},
		{what: "illegal evict", in: string(frame.AppendNativeEvict(nil, 9, id, "\x01", "#x#d")), out: []string{`REJECT 9 -14 EVICT "\x01"`}},
		{what: "evict", in: string(frame.AppendNativeEvict(nil, 9, id, "g", "#x#d")), ops: []string{fmt.Sprintf(`evict 9 "g" "#x#d" %v`, id)}},
		{what: "queries", in: string(frame.AppendNativeListGroups(nil, 1, 2, "a")) + string(frame.AppendNativeListMembers(nil, 3, 4, 5, "g")),
			ops: []string{`list groups 1 after "a" most 2`, `list members 3 of "g" from 4 most 5`}},
		{what: "cast", in: cast(3, frame.TypeSafe|frame.TypeSelfDiscard, []byte("hi"), "g", "", "#x#d"), ops: []string{`cast 3 safe SAFE|SELF_DISCARD hint=80070080 ["g" "" "#x#d"] "hi"`}},
		{what: "big cast", in: cast(0, frame.TypeFIFO, big, "g"), ops: []string{fmt.Sprintf(`cast 0 fifo FIFO hint=80070080 ["g"] %d bytes, sum %d`, len(big), sum(big))}},
		{what: "ping", in: string(frame.AppendNativePing(nil, [8]byte{1, 2})), out: []string{"PONG 0102000000000000"}},
		{what: "pong", in: string(frame.AppendNativePong(nil, [8]byte{1, 2}))},
		{what: "bye", in: string(frame.AppendNativeBye(nil)), out: []string{"CLOSE -8 kill"}, ops: []string{"kill"}, close: ReasonKill},
		{what: "unknown type", in: "\x00\x00\x00\x00\x63\x00\x00\x00", out: []string{"CLOSE -13 malformed: type 99: the frame type is unknown"}, close: ReasonMalformed},
		{what: "a daemon's type", in: string(frame.AppendNativeReceipt(nil, 1)), out: []string{"CLOSE -13 malformed: RECEIPT: the frame type"}, close: ReasonMalformed},
		{what: "second choice", in: nativeChoice("NULL"), out: []string{"CLOSE -13 malformed: CHOICE: the frame type"}, close: ReasonMalformed},
		{what: "oversized", in: "\x01\x00\x02\x00\x13\x00\x00\x00", out: []string{"CLOSE -13 malformed: JOIN: the length"}, close: ReasonMalformed},
		{what: "truncated", in: "\x02\x00\x00\x00\x13\x00\x00\x00xx", out: []string{"CLOSE -13 malformed: JOIN: the frame ends inside a field"}, close: ReasonMalformed},
		{what: "trailing", in: "\x06\x00\x00\x00\x13\x00\x00\x00\x01\x00\x00\x00\x00x", out: []string{"CLOSE -13 malformed: JOIN: bytes follow"}, close: ReasonMalformed},
		{what: "two services", in: cast(0, frame.TypeFIFO|frame.TypeSafe, nil, "g"), out: []string{"CLOSE -13 malformed: MULTICAST: the type field"}, close: ReasonMalformed},
		{what: "a piece of nothing", in: "\x00\x00\x00\x00\x01\x00\x01\x00", out: []string{"CLOSE -13 malformed: PIECE: wrong stream number"}, close: ReasonMalformed},
		{what: "too much data", in: cast(0, frame.TypeFIFO, make([]byte, 500_001), "g"), out: []string{"CLOSE -13 malformed: MULTICAST: the message is longer"}, close: ReasonMalformed},
		{what: "much too much data", in: cast(0, frame.TypeFIFO, make([]byte, 800_000), "g"), out: []string{"CLOSE -13 malformed: MULTICAST: the message is longer"}, close: ReasonMalformed},
	} {
		for _, step := range []int{1, 7, 100_003, 1 << 20} {
			if step < 100 && len(r.in) > 1000 {
				continue
			}
			cfg := config(Null())
			cfg.MessageLimit = 500_000
			d := nativeOpen(t, cfg)
			d.feedPieces(r.in, step, 1<<20)
			got := heard(t, d.out)
			ok := slices.EqualFunc(got, r.out, strings.HasPrefix)
			memory, _ := d.m.Unfinished()
			if !ok || fmt.Sprint(d.ops) != fmt.Sprint(r.ops) || d.close != r.close || memory != 0 {
				t.Errorf("%s (steps of %d): %q %q %v, want %q %q %v", r.what, step, got, d.ops, d.close, r.out, r.ops, r.close)
			}
			if d.close == ReasonMalformed && d.m.Detail() == "" {
				t.Errorf("%s: nothing for the log", r.what)
			}
		}
	}
}

// A client cannot use a capability that its hello did not request.
func TestNativeCapabilitiesAreAskedFor(t *testing.T) {
	hint := frame.NewHint(0, frame.LittleEndian)
	for _, in := range [][]byte{
		frame.AppendNativeEvict(nil, 1, evs.ViewID{}, "g", "#x#d"), frame.AppendNativeListGroups(nil, 1, 0, ""), frame.AppendNativeListMembers(nil, 1, 0, 0, "g"),
		frame.AppendNativeMulticast(nil, 1, 1, frame.TypeSafe, hint, []string{"g"}, nil),
	} {
		d := newDriver(t, config(Null()))
		d.feed([]byte(hello("u")+nativeChoice("NULL")), unlimited)
		d.out, d.ops = nil, nil
		d.feed(in, unlimited)
		if got := heard(t, d.out); len(got) != 1 || !strings.Contains(got[0], "the frame needs a capability that the hello did not request") || len(d.ops) > 0 {
			t.Errorf("%x: %q %q", in, got, d.ops)
		}
	}
	d := newDriver(t, config(Null()))
	d.feed([]byte(hello("u")+nativeChoice("NULL")), unlimited)
	d.feed(frame.AppendNativeMulticast(nil, 1, 0, frame.TypeSafe, hint, []string{"g"}, nil), unlimited)
	if d.close != Running {
		t.Error("a message without a receipt needs no capability")
	}
}

// The access rules apply to the Evensong protocol too.
func TestNativeAccess(t *testing.T) {
	rule := access.Rule{Points: access.PointsOf(access.Join, access.Leave, access.Multicast, access.Send), Group: []access.Pattern{"secret", "#x#d"}}
	cfg := &Config{Daemon: "d", Methods: []AuthMethod{Null()}, Rules: &access.Rules{List: []access.Rule{rule}}, Buffers: new(buf.Pool)}
	d := nativeOpen(t, cfg)
	hint := frame.NewHint(0, frame.LittleEndian)
	for _, in := range [][]byte{
		frame.AppendNativeJoin(nil, 1, "secret"), frame.AppendNativeLeave(nil, 2, "secret"),
		frame.AppendNativeMulticast(nil, 1, 3, frame.TypeSafe, hint, []string{"open", "secret"}, nil),
		frame.AppendNativeMulticast(nil, 1, 4, frame.TypeSafe, hint, []string{"#x#d"}, nil),
	} {
		d.feed(in, unlimited)
	}
	want := []string{`refused join "secret" 0x0 hint=00000000 [] ""`, `refused leave "secret" 0x0 hint=00000000 [] ""`, `refused multicast "secret" 0x0 hint=00000000 [] ""`, `refused send "#x#d" 0x0 hint=00000000 [] ""`}
	if !reflect.DeepEqual(d.ops, want) {
		t.Errorf("got %q", d.ops)
	}
	d.ops = nil
	d.feed(frame.AppendNativeJoin(nil, 1, "open"), unlimited)
	if len(d.ops) != 1 || d.ops[0] != `join 1 "open"` {
		t.Errorf("got %q", d.ops)
	}
}

// The daemon pings a silent client, and closes the session after three intervals without a byte. Intervals in which the
// daemon does not read the client's input do not count.
func TestNativePings(t *testing.T) {
	d := newDriver(t, config(Null()))
	h := frame.NativeHello{User: "u", PingMillis: 10} // moved to a second
	d.feed(append(h.Append(nil), nativeChoice("NULL")...), unlimited)
	if d.m.Info().Ping != MinPing {
		t.Fatalf("interval %v", d.m.Info().Ping)
	}
	tick := func() {
		t.Helper()
		if d.m.Deadline() != d.now+MinPing {
			t.Fatalf("deadline %v at %v", d.m.Deadline(), d.now)
		}
		d.ops = nil
		d.now = d.m.Deadline()
		d.m.Advance(d.now, &d.fx)
		d.take()
	}
	ping := frame.AppendNativePing(nil, [8]byte{})
	for range 10 {
		tick()
		if len(d.ops) != 1 || d.ops[0] != "ping" {
			t.Fatalf("ops %q", d.ops)
		}
		d.feed(ping[:1], unlimited) // any byte counts
		d.feed(ping[1:], unlimited)
	}
	d.feed(ping, 0) // the daemon does not read it
	for range 10 {
		tick()
	}
	d.feed(nil, unlimited)
	d.out = nil
	for range quietPings {
		tick()
	}
	d.now = d.m.Deadline()
	d.m.Advance(d.now, &d.fx)
	d.take()
	if got := heard(t, d.out); d.close != ReasonUnresponsive || len(got) != 1 || !strings.HasPrefix(got[0], "CLOSE -8 unresponsive: the client did not answer 3 pings, one every 1s") {
		t.Errorf("%v %q", d.close, got)
	}
	d = newDriver(t, config(Null()))
	h.PingMillis = 1 << 31
	d.feed(append(h.Append(nil), nativeChoice("NULL")...), unlimited)
	if d.m.Info().Ping != MaxPing || d.m.Deadline() != MaxPing {
		t.Errorf("interval %v, deadline %v", d.m.Info().Ping, d.m.Deadline())
	}
}

// A client that ends the session receives no reason. Otherwise the daemon sends one, in every state.
func TestNativeEnds(t *testing.T) {
	steps := []string{"EVS\x01", hello("u")[4:], nativeChoice("NULL"), "\x05\x00"}
	for n := range len(steps) + 1 {
		in := strings.Join(steps[:n], "")
		for _, why := range []Reason{ReasonGone, ReasonShutdown, ReasonSlowBytes} {
			if n == 0 {
				continue // the protocol is not known yet
			}
			d := newDriver(t, config(Null()))
			d.feed([]byte(in), unlimited)
			d.out = nil
			if why == ReasonGone {
				d.end()
				want := ReasonGoneEarly
				if n == 3 {
					want = ReasonGone
				} else if n == 4 {
					want = ReasonGoneInMessage
				}
				if len(d.out) > 0 || d.close != want {
					t.Errorf("after %q: %q %v", in, d.out, d.close)
				}
				continue
			}
			d.m.Close(d.now, why, &d.fx)
			d.take()
			if got := heard(t, d.out); len(got) != 1 || got[0] != fmt.Sprintf("CLOSE -8 %v: %s", why, why.Sentence(advice.Operator)) {
				t.Errorf("after %q: %q", in, got)
			}
		}
	}
	d := newDriver(t, config(Null()))
	d.feed([]byte("EVS\x01"), unlimited)
	d.now = d.m.Deadline()
	d.m.Advance(d.now, &d.fx)
	d.take()
	if got := heard(t, d.out); d.close != ReasonSilent || len(got) != 1 {
		t.Errorf("half a hello: %v %q", d.close, got)
	}
}

// A query uses room according to its cost for the daemon.
func TestNativeQueryCost(t *testing.T) {
	d := nativeOpen(t, config(Null()))
	q := bytes.Repeat(frame.AppendNativeListGroups(nil, 1, 0, ""), 10)
	n := d.m.HandleInput(0, q, 4*queryCost, &d.fx)
	if n != 4*len(q)/10 || len(d.fx.Ops) != 4 {
		t.Errorf("%d of %d bytes taken, %d queries", n, len(q), len(d.fx.Ops))
	}
}

func FuzzNative(f *testing.F) {
	hint := frame.NewHint(7, frame.LittleEndian)
	cast := frame.AppendNativeMulticast(nil, 2, 3, frame.TypeSafe, hint, []string{"g"}, make([]byte, frame.NativeFragment))
	f.Add(append(frame.AppendNativeJoin(nil, 1, "g"), cast...), []byte{3, 200, 1, 255})
	f.Add(append(frame.AppendNativeListMembers(nil, 1, 0, 9, "g"), frame.AppendNativeBye(nil)...), []byte{3})
	f.Add(append(frame.AppendNativePing(nil, [8]byte{1}), frame.AppendNativeEvict(nil, 1, evs.ViewID{}, "g", "#u#d")...), []byte{90, 2})
	f.Add([]byte("\x04\x00\x00\x00\x13\x01\x01\x00\x09\x00\x00\x00\x09\x00\x00\x00\x01\x00\x01\x00\x01\x00\x00\x00\x04gggg"), []byte{5})
	f.Fuzz(func(t *testing.T, in, cuts []byte) {
		sameWhateverTheCuts(t, append([]byte(allCaps("u")+nativeChoice("NULL")), in...), cuts)
	})
}

// An overtaking frame follows the frames that are partly written or with a writer.
func TestOvertake(t *testing.T) {
	const step = frame.NativeHeaderSize + frame.NativeFragment
	for _, x := range []struct{ written, inFlight, at int }{
		{0, 0, 0}, {30, 0, 100}, {100, 0, 100}, {101, 0, 100 + step}, {100, step, 100 + step},
		{100, step + 1, 100 + 2*step}, {100 + 2*step + 11, 0, 210 + 2*step},
	} {
		pool := new(buf.Pool)
		a, q := NewArena(pool), NewQueue(pool, Limits{})
		ext := func(b []byte) Extent { return a.End(append(a.Begin(len(b)), b...)) }
		var want []byte
		for i, n := range []int{100, 2*step + 10, 100} {
			b := bytes.Repeat([]byte{byte(i)}, n)
			want = append(want, b...)
			q.PushFrames(ext(b))
		}
		q.Vec(nil, 1<<10)
		q.Written(x.written)
		q.VecUpTo(nil, 1<<10, x.inFlight)
		end := q.Overtake(ext([]byte("kept")))
		if err := q.CheckInvariants(); err != nil || end != uint64(x.at+4) {
			t.Fatalf("%+v: the frame ends at %d; %v", x, end, err)
		}
		q.Written(0)
		want = slices.Insert(want, x.at, []byte("kept")...)
		if got := bytes.Join(q.Vec(nil, 1<<10), nil); !bytes.Equal(got, want[x.written:]) {
			t.Errorf("%+v: the frame is at %d", x, x.written+bytes.Index(got, []byte("kept")))
		}
		q.Written(q.Bytes())
		a.Close()
		if n := pool.Charged(); n != 0 {
			t.Errorf("%+v: %d bytes stay in use", x, n)
		}
	}
}

// The queue keeps the partly written frame, so that the reason for the end can follow.
func TestDropTail(t *testing.T) {
	pool := new(buf.Pool)
	a := NewArena(pool)
	ext := func(n int, c byte) Extent { return a.End(append(a.Begin(n), bytes.Repeat([]byte{c}, n)...)) }
	const step = frame.NativeHeaderSize + frame.NativeFragment
	read := func(q *Queue) (all []byte) {
		for _, b := range q.Vec(nil, 1<<10) {
			all = append(all, b...)
		}
		q.Written(len(all))
		return all
	}
	for _, x := range []struct {
		what           string
		written, keeps int // bytes that wait: 100, then three frames of a long message, then 100
	}{
		{"nothing written", 0, 0}, {"between two messages", 100, 0}, {"in the first", 30, 70}, {"in the second frame", 100 + step + 1, step - 1},
		{"behind a frame", 100 + step, 0}, {"in the last", 100 + 2*step + 10 + 99, 1},
	} {
		q := NewQueue(pool, Limits{})
		q.PushFrames(ext(100, 'a'))
		q.PushFrames(ext(2*step+10, 'b'))
		q.PushFrames(ext(100, 'c'))
		if q.counted != 3 {
			t.Fatalf("%d messages counted", q.counted)
		}
		q.Vec(nil, 1<<10)
		q.Written(x.written)
		q.DropTail()
		if err := q.CheckInvariants(); err != nil || q.Bytes() != x.keeps {
			t.Fatalf("%s: %d bytes kept, want %d; %v", x.what, q.Bytes(), x.keeps, err)
		}
		q.PushHandshake(ext(5, 'z'))
		if got := read(q); len(got) != x.keeps+5 || string(got[x.keeps:]) != "zzzzz" {
			t.Errorf("%s: %d bytes", x.what, len(got))
		}
		if err := q.CheckInvariants(); err != nil {
			t.Errorf("%s: %v", x.what, err)
		}
	}
	q := NewQueue(pool, Limits{})
	q.PushFrames(ext(100, 'a'))
	q.PushFrames(ext(100, 'b'))
	q.PushFrames(ext(100, 'c'))
	if n := len(q.Vec(nil, 1)); n != 1 {
		t.Fatal(n)
	}
	flying := q.inFlight
	q.DropTail() // a writer has these frames, so they stay complete
	if err := q.CheckInvariants(); err != nil || q.Bytes() != flying {
		t.Errorf("%d bytes of %d in flight: %v", q.Bytes(), flying, err)
	}
	q.Written(10)
	q.Discard()
	a.Close()
	if pool.Lent() != 0 {
		t.Errorf("%d chunks are lost", pool.Lent())
	}
}

// Every reason has a Cause for the other members, or intentionally none.
func TestReasonCauses(t *testing.T) {
	for r, want := range map[Reason]evs.Detail{
		ReasonKill: evs.DetailAsked, ReasonGone: evs.DetailLost, ReasonStalled: evs.DetailSlow, ReasonUnresponsive: evs.DetailSilent,
		ReasonEvicted: evs.DetailEvicted, ReasonShutdown: evs.DetailShutdown, ReasonMalformed: evs.DetailProtocol, ReasonHint: evs.DetailProtocol,
		ReasonUnfinished: evs.DetailNone,
	} {
		if got := r.Cause(); got != want {
			t.Errorf("%v: %v, want %v", r, got, want)
		}
	}
}
