// SPDX-License-Identifier: Apache-2.0

package frame

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"evensong/internal/proto/evs"
	"evensong/internal/testing/testtext"
)

var update = flag.Bool("update", false, "write testdata/native.txt anew")

// nativeCase is a frame with the value that parsing it returns.
type nativeCase struct {
	name  string
	bytes []byte
	want  any
}

var nativeID = evs.ViewID{0x01020304, 5, 6}

// nativeCases has a frame of each type. The file testdata/native.txt has their bytes.
func nativeCases() []nativeCase {
	hello := NativeHello{Membership: true, PingMillis: 5000, User: "blümchen", Program: "test 1", Capabilities: []string{NativeCapEvict, NativeCapQuery}}
	methods := []NativeMethod{{Name: AuthNull}, {Name: AuthPassword, Credentials: true, Required: true}}
	welcome := NativeWelcomeInfo{
		Version: 1, PingMillis: 5000, MessageLimit: DefaultNativeMessage, GroupsLimit: MaxNativeGroups, Session: 77,
		Private: "#blümchen#d1", Short: "#!25#d1", Daemon: "d1", Program: "evensong 0", Cluster: "c", Capabilities: []string{NativeCapEvict},
		Daemons: []NativeDaemon{{"d2", []string{"10.0.0.2:4803", "h2:4803"}}, {"d3", []string{"h3:4803"}}},
	}
	closed := NativeCloseInfo{ErrConnectionClosed, "slow-bytes", "the client did not read"}
	cast := NativeCast{Request: 9, Type: TypeAgreed | TypeSelfDiscard, Hint: NewHint(-2, BigEndian), Groups: names("a", "g2"), Count: 2, Data: []byte("data")}
	reject := NativeRejectInfo{4, ErrIllegalGroup, NativeJoin, []byte("#no"), "a group name has no '#'"}
	groups := NativeGroupList{3, NativeQueryMore, []NativeGroupEntry{{"a", nativeID, 2}, {"b", nativeID, 70000}}}
	members := NativeMemberList{3, NativeQuerySettling, 100, 102, nativeID, []string{"#a#d1", "#b#d1"}}
	msg := NativeMsg{Type: TypeSafe, Hint: NewHint(7, LittleEndian), Sender: []byte("#a#d1"), Groups: names("g"), Count: 1, Data: []byte{0, 1, 2}}
	join := NativeViewInfo{Group: "g", ID: nativeID, Cause: evs.CausedByJoin, Detail: evs.DetailAsked, Changed: "#b#d1", Members: []string{"#a#d1", "#b#d1"}}
	network := NativeViewInfo{
		Group: "g", ID: nativeID, Cause: evs.CausedByNetwork, Detail: evs.DetailDaemons,
		Members: []string{"#a#d1", "#b#d2", "#c#d3"}, SetOf: []uint32{1, 0, 1}, Sets: 2, Mine: 1,
	}
	open := NativeOpenInfo{Copy: 4, Kind: 2, Epoch: 1 << 50, Position: 77, Space: []byte("main"), Object: []byte("limits")}
	ranged := open
	ranged.From, ranged.End, ranged.Marks = []byte("a/"), []byte("a0"), true
	state := NativeDataInfo{Flags: NativeDataOnDisk, Epoch: 1 << 50, Sentence: "no majority"}
	identified := NativeDataInfo{Flags: NativeDataCommits, Epoch: 1 << 50, IDs: NativeDataIDs{1 << 50, 1<<63 | 7}}
	chaining := identified
	chaining.Chains = true
	answer := NativeAnswerInfo{1<<50 + 7, 3, 80, 80, 1, 0, []byte("v")}
	part := NativeCopyPart{4, NativeCopyLast, 2, 1 << 50, 79, NativeEntries(nil).Append(12, "eu", []byte("100")).Append(13, "us", nil)}
	changed := NativeChanged{80, false, []byte("eu"), []byte("200"), false, false}
	ephemeral := NativeChanged{80, false, []byte("eu"), []byte("200"), true, false}
	deleted := NativeChanged{81, true, []byte("a"), []byte("f"), false, false}
	change := func(at uint64, more bool, changes ...*NativeChanged) (i NativeChangeInfo) {
		i = NativeChangeInfo{Copy: 4, More: more, Position: at}
		for _, c := range changes {
			i.Changes = i.Changes.Append(c)
		}
		return i
	}
	return []nativeCase{
		{"hello", hello.Append(nil), hello},
		{"METHODS", AppendNativeMethods(nil, methods), methods},
		{"CHOICE", AppendNativeChoice(nil, AuthNull, "IP"), names(AuthNull, "IP")},
		{"CREDENTIALS", AppendNativeCredentials(nil, AuthPassword, []byte("secret")), [2]string{AuthPassword, "secret"}},
		{"WELCOME", AppendNativeWelcome(nil, &welcome), welcome},
		{"CLOSE", AppendNativeClose(nil, &closed), closed},
		{"PING", AppendNativePing(nil, [8]byte{1, 2, 3, 4, 5, 6, 7, 8}), [8]byte{1, 2, 3, 4, 5, 6, 7, 8}},
		{"PONG", AppendNativePong(nil, [8]byte{8}), [8]byte{8}},
		{"BYE", AppendNativeBye(nil), nil},
		{"JOIN", AppendNativeJoin(nil, 1, "grün"), [2]any{uint32(1), "grün"}},
		{"LEAVE", AppendNativeLeave(nil, 0, "g"), [2]any{uint32(0), "g"}},
		{"MULTICAST", AppendNativeMulticast(nil, 1, 9, cast.Type, cast.Hint, []string{"a", "g2"}, cast.Data), cast},
		{"EVICT", AppendNativeEvict(nil, 2, nativeID, "g", "#b#d1"), NativeEviction{2, nativeID, []byte("g"), []byte("#b#d1")}},
		{"LIST_GROUPS", AppendNativeListGroups(nil, 3, 10, "a"), NativeGroupQuery{3, 10, []byte("a")}},
		{"LIST_MEMBERS", AppendNativeListMembers(nil, 3, 100, 0, "g"), NativeMemberQuery{3, 100, 0, []byte("g")}},
		{"ACK", AppendNativeAck(nil, NativeAckInfo{1, NativeVoid, nativeID}), NativeAckInfo{1, NativeVoid, nativeID}},
		{"RECEIPT", AppendNativeReceipt(nil, 9), uint32(9)},
		{"REJECT", AppendNativeReject(nil, &reject), reject},
		{"GROUPS", AppendNativeGroups(nil, &groups), groups},
		{"MEMBERS", AppendNativeMembers(nil, &members), members},
		{"MESSAGE", AppendNativeMessage(nil, 1, msg.Type, msg.Hint, "#a#d1", [][]byte{[]byte("g")}, msg.Data), msg},
		{"VIEW join", AppendNativeView(nil, 1, &join), join},
		{"VIEW network", AppendNativeView(nil, 1, &network), network},
		{"TRANSITION", AppendNativeTransition(nil, "g", nativeID), [2]any{"g", nativeID}},
		{"SELF_LEAVE", AppendNativeSelfLeave(nil, "g", nativeID, evs.DetailEvicted), [3]any{"g", nativeID, evs.DetailEvicted}},
		{"DAEMONS", AppendNativeDaemons(nil, welcome.Daemons), welcome.Daemons},
		{"PRIMARY", AppendNativePrimary(nil, evs.PrimaryYes, 0), evs.PrimaryYes},
		{"UPDATE", AppendNativeUpdate(nil, 1, []byte("update")), "update"},
		{"READ", AppendNativeRead(nil, 5), [2]any{uint32(5), NativeReadFlags(0)}},
		{"READ latest", AppendNativeLatest(nil, 5, false), [2]any{uint32(5), NativeReadLatest}},
		{"READ with page", AppendNativeLatest(nil, 5, true), [2]any{uint32(5), NativeReadLatest | NativeReadPage}},
		{"OPEN", AppendNativeOpen(nil, &open), open},
		{"OPEN with a range", AppendNativeOpen(nil, &ranged), ranged},
		{"MORE", AppendNativeMore(nil, 4), uint32(4)},
		{"DROP", AppendNativeDrop(nil, 4), uint32(4)},
		{"DATA", AppendNativeData(nil, &state), state},
		{"DATA with IDs", AppendNativeData(nil, &identified), identified},
		{"DATA with chains", AppendNativeData(nil, &chaining), chaining},
		{"ANSWER", AppendNativeAnswer(nil, 1, &answer), answer},
		{"READY", AppendNativeReady(nil, NativeReadyInfo{5, 80, 9, false}), NativeReadyInfo{5, 80, 9, false}},
		{"READY early", AppendNativeReady(nil, NativeReadyInfo{5, 80, 0, true}), NativeReadyInfo{5, 80, 0, true}},
		{"COPY", AppendNativeCopy(nil, 1, &part), part},
		{"CHANGE", AppendNativeChange(nil, 1, 4, false, &changed), change(80, false, &changed)},
		{"CHANGE ephemeral", AppendNativeChange(nil, 1, 4, false, &ephemeral), change(80, false, &ephemeral)},
		{"CHANGE more", AppendNativeChange(nil, 1, 4, true, &deleted), change(81, true, &deleted)},
		{"CHANGE several", JoinNativeChange(AppendNativeChange(nil, 1, 4, false, &changed), 0, true, &deleted), change(81, true, &changed, &deleted)},
		{"KEEP", AppendNativeKeep(nil, 6, 1<<50+7), [2]uint64{6, 1<<50 + 7}},
		{"KEPT", AppendNativeKept(nil, NativeKeptInfo{6, 2400, 90}), NativeKeptInfo{6, 2400, 90}},
		{"SLOTS", AppendNativeSlots(nil, "shop"), slotsOf("shop")},
		{"SECRET", AppendNativeSecret(nil, [2]uint64{1<<60 + 5, 7}), secretOf{1<<60 + 5, 7}},
		{"TERMS", AppendNativeTerms(nil, NativeTermsInfo{1000, true}), NativeTermsInfo{1000, true}},
		{"GRANT", AppendNativeGrant(nil, grant), grant},
	}
}

// These types tell the bodies of SLOTS and SECRET from others.
type (
	slotsOf  string
	secretOf [2]uint64
)

func names(list ...string) (out NativeNames) {
	for _, s := range list {
		out = appendText(out, s)
	}
	return out
}

// parseNative reads the body of any frame.
func parseNative(t NativeType, b []byte) (any, NativeFault) {
	switch t {
	case NativeMethods:
		return two(ParseNativeMethods(b))
	case NativeChoice:
		return two(ParseNativeChoice(b))
	case NativeCredentials:
		method, credentials, fault := ParseNativeCredentials(b)
		return [2]string{string(method), string(credentials)}, fault
	case NativeWelcome:
		return two(ParseNativeWelcome(b))
	case NativeClose:
		return two(ParseNativeClose(b))
	case NativePing, NativePong:
		return two(ParseNativeToken(b))
	case NativeBye:
		return nil, ParseNativeBye(b)
	case NativeJoin, NativeLeave:
		request, group, fault := ParseNativeGroup(b)
		return [2]any{request, string(group)}, fault
	case NativeMulticast:
		return two(ParseNativeMulticast(b))
	case NativeEvict:
		return two(ParseNativeEvict(b))
	case NativeListGroups:
		return two(ParseNativeListGroups(b))
	case NativeListMembers:
		return two(ParseNativeListMembers(b))
	case NativeAck:
		return two(ParseNativeAck(b))
	case NativeReceipt:
		return two(ParseNativeReceipt(b))
	case NativeReject:
		return two(ParseNativeReject(b))
	case NativeGroups:
		return two(ParseNativeGroups(b))
	case NativeMembers:
		return two(ParseNativeMembers(b))
	case NativeMessage:
		return two(ParseNativeMessage(b))
	case NativeView:
		return two(ParseNativeView(b))
	case NativeTransition:
		group, id, fault := ParseNativeTransition(b)
		return [2]any{string(group), id}, fault
	case NativeSelfLeave:
		group, id, why, fault := ParseNativeSelfLeave(b)
		return [3]any{string(group), id, why}, fault
	case NativeDaemons:
		return two(ParseNativeDaemons(b))
	case NativePrimary:
		p, _, fault := ParseNativePrimary(b)
		return p, fault
	case NativeUpdate:
		return string(b), NativeFine
	case NativeRead:
		request, flags, fault := ParseNativeRead(b)
		return [2]any{request, flags}, fault
	case NativeMore, NativeDrop:
		return two(ParseNativeNumber(b))
	case NativeOpen:
		return two(ParseNativeOpen(b))
	case NativeData:
		return two(ParseNativeData(b))
	case NativeAnswer:
		return two(ParseNativeAnswer(b))
	case NativeReady:
		return two(ParseNativeReady(b))
	case NativeCopy:
		return two(ParseNativeCopy(b))
	case NativeChange:
		return two(ParseNativeChange(b))
	case NativeKeep:
		request, client, fault := ParseNativeKeep(b)
		return [2]uint64{uint64(request), client}, fault
	case NativeKept:
		return two(ParseNativeKept(b))
	case NativeSlots:
		space, fault := ParseNativeSlots(b)
		return slotsOf(space), fault
	case NativeSecret:
		secret, fault := ParseNativeSecret(b)
		return secretOf(secret), fault
	case NativeTerms:
		return two(ParseNativeTerms(b))
	case NativeGrant:
		return two(ParseNativeGrant(b))
	case NativePiece:
	}
	return nil, NativeFaultType
}

var grant = NativeGrantInfo{NativeTermsInfo{3000, false}, "no"}

func two[T any](v T, fault NativeFault) (any, NativeFault) { return v, fault }

func TestNativeGolden(t *testing.T) {
	const file = "testdata/native.txt"
	var text strings.Builder
	text.WriteString("# One unit of the Evensong protocol on each line: its name, then its bytes. " +
		"TestNativeGolden has what they mean.\n")
	for _, c := range nativeCases() {
		fmt.Fprintf(&text, "%s: %x\n", c.name, c.bytes)
	}
	if *update {
		testtext.WriteFile(t, file, text.String())
	}
	if string(testtext.ReadFile(t, file)) != text.String() {
		t.Errorf("the frames differ from %s:\n%s", file, &text)
	}
	seen := map[NativeType]bool{NativePiece: true}
	for _, c := range nativeCases() {
		b := c.bytes
		if c.name == "hello" {
			h, n, fault := ParseNativeHello(b)
			if fault != NativeFine || n != len(b) || !reflect.DeepEqual(h, c.want) {
				t.Errorf("hello: %+v %d %v", h, n, fault)
			}
			continue
		}
		h, fault := ParseNativeHeader(b)
		if word, _, _ := strings.Cut(c.name, " "); fault != NativeFine || h.Type.String() != word || h.Length != len(b)-NativeHeaderSize {
			t.Errorf("%s: header %+v, %v", c.name, h, fault)
		}
		seen[h.Type] = true
		if got, fault := parseNative(h.Type, b[NativeHeaderSize:]); fault != NativeFine || !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s is read as\n%+v (%v), want\n%+v", c.name, got, fault, c.want)
		}
	}
	for typ := range nativeTypeNames {
		if !seen[typ] {
			t.Errorf("%v has no golden bytes", typ)
		}
		if typ.FromClient() == typ.FromDaemon() && typ > NativePong {
			t.Errorf("%v belongs to both sides or to none", typ)
		}
	}
}

// TestNativeCut: a parser refuses a body that is too short or too long, and allocates nothing for it.
func TestNativeCut(t *testing.T) {
	// These frames end with the body.
	open := map[NativeType]bool{NativeCredentials: true, NativeClose: true, NativeReject: true, NativeMulticast: true, NativeMessage: true, NativeUpdate: true, NativeData: true, NativeAnswer: true, NativeCopy: true, NativeChange: true}
	open[NativeGrant] = true
	for _, c := range nativeCases() {
		if c.name == "hello" {
			for n := range len(c.bytes) {
				if _, k, fault := ParseNativeHello(c.bytes[:n]); k != 0 || fault != NativeFine {
					t.Errorf("hello cut at %d: %d, %v", n, k, fault)
				}
			}
			continue
		}
		h, _ := ParseNativeHeader(c.bytes)
		body := c.bytes[NativeHeaderSize:]
		for n := range len(body) {
			if _, fault := parseNative(h.Type, body[:n]); fault == NativeFine && !open[h.Type] {
				t.Errorf("%s cut at %d of %d is taken", c.name, n, len(body))
			}
		}
		if _, fault := parseNative(h.Type, append(bytes.Clone(body), 0)); fault != NativeFaultTrailing && !open[h.Type] {
			t.Errorf("%s with a byte more: %v", c.name, fault)
		}
	}
	huge := []byte{3, 0, 0, 0, 0, 0, 0xff, 0xff}
	if n := testing.AllocsPerRun(10, func() { ParseNativeGroups(huge) }); n != 0 {
		t.Errorf("%v allocations for a count without entries", n)
	}
}

func TestNativeFaults(t *testing.T) {
	hint := NewHint(0, LittleEndian)
	multicast := func(typ Type, hint Hint) []byte {
		return AppendNativeMulticast(nil, 1, 0, typ, hint, []string{"g"}, nil)[NativeHeaderSize:]
	}
	view := NativeViewInfo{Group: "g", Cause: evs.CausedByNetwork, Members: []string{"#a#d"}, SetOf: []uint32{0}, Sets: 1}
	viewWith := func(change func(*NativeViewInfo)) []byte {
		v := view
		change(&v)
		return AppendNativeView(nil, 1, &v)[NativeHeaderSize:]
	}
	for _, c := range []struct {
		name string
		t    NativeType
		body []byte
		want NativeFault
	}{
		{"two services", NativeMulticast, multicast(TypeAgreed|TypeSafe, hint), NativeFaultService},
		{"no service", NativeMulticast, multicast(0, hint), NativeFaultService},
		{"a join inside", NativeMulticast, multicast(TypeAgreed|TypeJoin, hint), NativeFaultService},
		{"daemons' bits", NativeMulticast, multicast(TypeAgreed|TypeRegMemb, hint), NativeFaultService},
		{"hint", NativeMulticast, multicast(TypeAgreed, Hint{1}), NativeFaultHint},
		{"reserved", NativeMulticast, func() []byte { b := multicast(TypeAgreed, hint); b[15] = 1; return b }(), NativeFaultReserved},
		{"groups", NativeMulticast, func() []byte { b := multicast(TypeAgreed, hint); b[13] = 0xff; return b }(), NativeFaultCount},
		{"method flags", NativeMethods, []byte{1, 4, 1, 'a'}, NativeFaultFlags},
		{"method without a name", NativeMethods, []byte{1, 0, 0}, NativeFaultText},
		{"long credentials", NativeCredentials, append([]byte{1, 'a'}, make([]byte, MaxCredentials+1)...), NativeFaultTooLong},
		{"close not UTF-8", NativeClose, []byte{0, 0, 1, 'a', 0xff}, NativeFaultText},
		{"query flags", NativeGroups, []byte{0, 0, 0, 0, 8, 0, 0, 0}, NativeFaultFlags},
		{"view without cause", NativeView, viewWith(func(v *NativeViewInfo) { v.Cause = 0 }), NativeFaultIndex},
		{"view of a fifth cause", NativeView, viewWith(func(v *NativeViewInfo) { v.Cause = 5 }), NativeFaultIndex},
		{"network view with who changed", NativeView, viewWith(func(v *NativeViewInfo) { v.Changed = "#a#d" }), NativeFaultIndex},
		{"own set", NativeView, viewWith(func(v *NativeViewInfo) { v.Mine = 1 }), NativeFaultIndex},
		{"a member's set", NativeView, viewWith(func(v *NativeViewInfo) { v.SetOf = []uint32{1} }), NativeFaultIndex},
		{"more sets than members", NativeView, viewWith(func(v *NativeViewInfo) { v.Sets = 2 }), NativeFaultIndex},
		{"join view without who", NativeView, viewWith(func(v *NativeViewInfo) { v.Cause, v.Sets = evs.CausedByJoin, 0 }), NativeFaultIndex},
		{"copy cut in an entry", NativeCopy, append(make([]byte, 24), NativeEntries(nil).Append(1, "k", []byte("v"))[:15]...), NativeFaultShort},
		{"copy flags", NativeCopy, append([]byte{0, 0, 0, 0, 8}, make([]byte, 19)...), NativeFaultFlags},
		{"change flags", NativeChange, []byte{0, 0, 0, 0, 2, 0, 0, 0}, NativeFaultFlags},
		{"flags of one change", NativeChange, append(make([]byte, 8+8), 8, 0, 0, 0, 0, 0, 0), NativeFaultFlags},
		{"change cut in a value", NativeChange, append(make([]byte, 8+8), 0, 1, 0, 1, 0, 0, 0, 'k'), NativeFaultShort},
		{"open without a space", NativeOpen, make([]byte, 26), NativeFaultText},
		{"data not UTF-8", NativeData, append(make([]byte, 12), 0xff), NativeFaultText},
		{"view that claims members", NativeView, func() []byte { b := viewWith(func(*NativeViewInfo) {}); b[19] = 0x7f; return b }(), NativeFaultShort},
	} {
		if _, fault := parseNative(c.t, c.body); fault != c.want {
			t.Errorf("%s: %v, want %v", c.name, fault, c.want)
		}
	}
	for _, c := range []struct {
		hello string
		want  NativeFault
	}{
		{"EVX", NativeFaultMagic}, {"X", NativeFaultMagic}, {"EVS\x02", NativeFaultVersion}, {"EVS\x01\xff\xff\x00\x00", NativeFaultLength},
		{"EVS\x01\x0a\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00\x00\x00", NativeFaultFlags},
		{"EVS\x01\x0a\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00", NativeFaultReserved},
		{"EVS\x01\x0b\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x01\xff\x00", NativeFaultText},
		{"EVS\x01\x0b\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00", NativeFaultText},
		{"EVS\x01\x0a\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x00", NativeFaultShort},
	} {
		if _, n, fault := ParseNativeHello([]byte(c.hello)); n != 0 || fault != c.want {
			t.Errorf("hello %q: %d %v, want %v", c.hello, n, fault, c.want)
		}
	}
	for _, c := range []struct {
		header [8]byte
		want   NativeFault
	}{
		{[8]byte{1, 0, 2, 0, 19}, NativeFaultLength}, {[8]byte{0, 0, 0, 0, 19, 2}, NativeFaultFlags}, {[8]byte{0, 0, 0, 0, 19, 1}, NativeFaultStream},
		{[8]byte{0, 0, 0, 0, 19, 0, 1}, NativeFaultStream}, {[8]byte{0, 0, 0, 0, 1}, NativeFaultStream}, {[8]byte{0, 0, 2, 0, 19}, NativeFine},
	} {
		if _, fault := ParseNativeHeader(c.header[:]); fault != c.want {
			t.Errorf("header %x: %v, want %v", c.header, fault, c.want)
		}
	}
}

// feed passes frames to an assembly and returns the complete bodies.
func feed(t *testing.T, a *NativeAssembly, b []byte) (bodies [][]byte) {
	t.Helper()
	for len(b) > 0 {
		h, fault := ParseNativeHeader(b)
		if fault != NativeFine {
			t.Fatal(fault)
		}
		end := NativeHeaderSize + h.Length
		_, whole, done, fault := a.Add(h, b[NativeHeaderSize:end])
		if fault != NativeFine {
			t.Fatal(fault)
		}
		if done {
			bodies = append(bodies, whole)
		}
		b = b[end:]
	}
	return bodies
}

func TestNativePieces(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	overhead := NativeMulticastSize([]string{"g"}, 0) - NativeHeaderSize
	for _, n := range []int{0, 1, NativeFragment - overhead, NativeFragment - overhead + 1, NativeFragment, 2*NativeFragment - overhead - 4, 2*NativeFragment - overhead - 3, 3*NativeFragment + 17} {
		data := make([]byte, n)
		for i := range data {
			data[i] = byte(rnd.Uint32())
		}
		b := AppendNativeMulticast([]byte("before"), 3, 1, TypeAgreed, NewHint(1, LittleEndian), []string{"g"}, data)[6:]
		if want := NativeMulticastSize([]string{"g"}, n); len(b) != want {
			t.Errorf("%d bytes of data: %d on the wire, want %d", n, len(b), want)
		}
		a := NativeAssembly{Limit: n + overhead}
		bodies := feed(t, &a, b)
		if len(bodies) != 1 || a.Pending() || a.Bytes() != 0 {
			t.Fatalf("%d bytes: %d bodies, %d bytes left", n, len(bodies), a.Bytes())
		}
		c, fault := ParseNativeMulticast(bodies[0])
		if fault != NativeFine || !bytes.Equal(c.Data, data) {
			t.Errorf("%d bytes: %v, %d came", n, fault, len(c.Data))
		}
	}
	if got := AppendNativeMulticast(nil, 3, 1, TypeAgreed, NewHint(1, LittleEndian), nil, make([]byte, NativeFragment)); cap(got) > 0 && got[5] != 1 {
		t.Errorf("first piece has flags %d", got[5])
	}
}

// TestNativePiecesMixed: two long bodies and a short one alternate.
func TestNativePiecesMixed(t *testing.T) {
	one := AppendNativeMulticast(nil, 1, 1, TypeAgreed, NewHint(1, LittleEndian), nil, bytes.Repeat([]byte{1}, 2*NativeFragment))
	two := AppendNativeMulticast(nil, 2, 2, TypeAgreed, NewHint(1, LittleEndian), nil, bytes.Repeat([]byte{2}, 2*NativeFragment))
	short := AppendNativeJoin(nil, 3, "g")
	f := NativeHeaderSize + NativeFragment
	a := NativeAssembly{Limit: 5 * NativeFragment}
	var mixed []byte
	for _, part := range [][]byte{one[:f], two[:f], short, two[f : 2*f], one[f : 2*f], one[2*f:], short, two[2*f:]} {
		mixed = append(mixed, part...)
	}
	bodies := feed(t, &a, mixed)
	if len(bodies) != 4 || bodies[0][0] != 3 || bodies[1][0] != 1 || bodies[2][0] != 3 || bodies[3][0] != 2 || bodies[3][len(bodies[3])-1] != 2 {
		t.Errorf("%d bodies", len(bodies))
	}
}

func TestNativePieceFaults(t *testing.T) {
	first := func(stream uint16, want uint32, body string) (NativeHeader, []byte) {
		return NativeHeader{Type: NativeMulticast, More: true, Stream: stream}, append(LittleEndian.AppendUint32(nil, want), body...)
	}
	piece := func(stream uint16, more bool) NativeHeader {
		return NativeHeader{Type: NativePiece, More: more, Stream: stream}
	}
	begin := func() *NativeAssembly {
		a := &NativeAssembly{Limit: 10}
		h, b := first(1, 4, "ab")
		if _, _, done, fault := a.Add(h, b); done || fault != NativeFine || a.Bytes() != 2 {
			t.Fatal(done, fault)
		}
		return a
	}
	check := func(name string, a *NativeAssembly, h NativeHeader, body []byte, want NativeFault) {
		t.Helper()
		if _, whole, done, fault := a.Add(h, body); done || whole != nil || fault != want {
			t.Errorf("%s: %v, want %v", name, fault, want)
		}
	}
	h, b := first(1, 4, "")
	check("stream in use", begin(), h, b, NativeFaultStream)
	check("piece of nothing", begin(), piece(2, true), nil, NativeFaultStream)
	check("too much", begin(), piece(1, false), []byte("cde"), NativeFaultPiece)
	check("too little", begin(), piece(1, false), []byte("c"), NativeFaultPiece)
	h, b = first(2, 7, "")
	check("together too long", begin(), h, b, NativeFaultTooLong)
	check("no length", begin(), NativeHeader{Type: NativeMulticast, More: true, Stream: 2}, []byte{1, 2, 3}, NativeFaultShort)
	check("whole too long", begin(), NativeHeader{Type: NativeMulticast}, make([]byte, 11), NativeFaultTooLong)
	a := begin()
	for i := range uint16(NativeStreams - 1) {
		h, b := first(2+i, 0, "")
		check("one of eight", a, h, b, NativeFine)
	}
	h, b = first(99, 0, "")
	check("the ninth", a, h, b, NativeFaultStreams)
	a.Drop()
	if a.Pending() || a.Bytes() != 0 {
		t.Error("something is left")
	}
}

func TestLegalNativeNames(t *testing.T) {
	long := strings.Repeat("ü", 127)
	for name, want := range map[string]bool{
		"": false, "g": true, "a b": true, "grün": true, long: true, long + "x": true, long + "ü": false, "a#b": false, "a\x00b": false,
		"\x7f": false, "a\u0085": false, "\xff": false, "!x": true,
	} {
		if got := LegalNativeGroup(name); got != want {
			t.Errorf("group %q: %v", name, got)
		}
	}
	if LegalNativeUser("!x", 10) || !LegalNativeUser("x!", 10) || LegalNativeUser("abc", 2) || LegalNativeUser("", 2) || MaxNativeUser("d1") != 251 {
		t.Error("user names")
	}
}

// The short names from package evs fit the Spread protocol, but are illegal as names of users.
func TestShortNames(t *testing.T) {
	for _, user := range []string{"", "a", "abcdefghij", "abcdefghijk", "a b", "grün", "!1", "$~", "a#b", "\x7f"} {
		if evs.FitsOriginal(user) != LegalUser(user) {
			t.Errorf("%q fits: %v", user, evs.FitsOriginal(user))
		}
	}
	for _, session := range []uint64{0, 1, 35, 36, 1 << 40, 101559956668415} {
		private := PrivateName("a-long-name", "nineteen-characters")
		s := evs.ShortPrivate(private, "a-long-name", session, "nineteen-characters")
		user, _, _ := strings.Cut(s[1:], "#")
		back, ok := evs.ParseShortUser([]byte(user))
		if len(s) > MaxGroupName || !ok || back != session || LegalUser(user) || LegalNativeUser(user, 100) {
			t.Errorf("session %d is %q, read as %d %v", session, s, back, ok)
		}
	}
	for _, bad := range []string{"", "!", "!01", "!A", "1", "!0123456789", "!a-"} {
		if n, ok := evs.ParseShortUser([]byte(bad)); ok {
			t.Errorf("%q is read as %d", bad, n)
		}
	}
}

func FuzzNativeFrames(f *testing.F) {
	for _, c := range nativeCases() {
		f.Add(c.bytes)
	}
	f.Add(AppendNativeMulticast(nil, 1, 1, TypeAgreed, NewHint(1, LittleEndian), []string{"g"}, make([]byte, NativeFragment)))
	f.Fuzz(func(t *testing.T, b []byte) {
		if h, n, fault := ParseNativeHello(b); fault == NativeFine && n > 0 {
			if got := h.Append(nil); !bytes.Equal(got, b[:n]) {
				t.Errorf("hello %x is written as %x", b[:n], got)
			}
			return
		}
		a := NativeAssembly{Limit: 1 << 20}
		for len(b) >= NativeHeaderSize {
			h, fault := ParseNativeHeader(b)
			if fault != NativeFine || len(b) < NativeHeaderSize+h.Length {
				return
			}
			if got := h.Append(nil); !bytes.Equal(got, b[:NativeHeaderSize]) {
				t.Errorf("header %x is written as %x", b[:NativeHeaderSize], got)
			}
			typ, whole, done, fault := a.Add(h, b[NativeHeaderSize:NativeHeaderSize+h.Length])
			if fault != NativeFine {
				return
			}
			if done {
				checkRoundTrip(t, typ, whole)
			}
			b = b[NativeHeaderSize+h.Length:]
		}
	})
}

// checkRoundTrip writes a parsed body again and compares the bytes.
func checkRoundTrip(t *testing.T, typ NativeType, body []byte) {
	v, fault := parseNative(typ, body)
	if fault != NativeFine {
		return
	}
	var got []byte
	switch v := v.(type) {
	case []NativeMethod:
		got = AppendNativeMethods(nil, v)
	case NativeWelcomeInfo:
		got = AppendNativeWelcome(nil, &v)
	case NativeCloseInfo:
		got = AppendNativeClose(nil, &v)
		if len(v.Sentence) > maxSentence {
			return
		}
	case NativeCast:
		got = AppendNativeMulticast(nil, 1, v.Request, v.Type, v.Hint, v.Groups.Strings(), v.Data)
	case NativeEviction:
		got = AppendNativeEvict(nil, v.Request, v.View, string(v.Group), string(v.Member))
	case NativeGroupQuery:
		got = AppendNativeListGroups(nil, v.Request, uint16(v.Most), string(v.After))
	case NativeMemberQuery:
		got = AppendNativeListMembers(nil, v.Request, v.First, uint16(v.Most), string(v.Group))
	case NativeAckInfo:
		got = AppendNativeAck(nil, v)
	case NativeGroupList:
		got = AppendNativeGroups(nil, &v)
	case NativeMemberList:
		got = AppendNativeMembers(nil, &v)
	case NativeMsg:
		var groups [][]byte
		for g := range v.Groups.All() {
			groups = append(groups, g)
		}
		got = AppendNativeMessage(nil, 1, v.Type, v.Hint, string(v.Sender), groups, v.Data)
		if len(got) != NativeSize(NativeMessageBody(string(v.Sender), groups, len(v.Data))) || v.Type&0x80000080 != 0 {
			return
		}
	case NativeViewInfo:
		got = AppendNativeView(nil, 1, &v)
		if v.Cause != evs.CausedByNetwork {
			return // without sets of members
		}
	case []NativeDaemon:
		got = AppendNativeDaemons(nil, v)
	case NativeOpenInfo:
		got = AppendNativeOpen(nil, &v)
	case NativeDataInfo:
		if got = AppendNativeData(nil, &v); len(v.Sentence) > maxSentence || body[0]&^3 != 0 {
			return
		}
	case NativeAnswerInfo:
		got = AppendNativeAnswer(nil, 1, &v)
	case NativeReadyInfo:
		got = AppendNativeReady(nil, v)
	case NativeCopyPart:
		entries := NativeEntries{}
		for e := range v.Entries.All() {
			entries = entries.Append(e.Version, string(e.Key), e.Value)
		}
		v.Entries = entries
		got = AppendNativeCopy(nil, 1, &v)
	case NativeChangeInfo:
		for c := range v.Changes.All() {
			if got == nil {
				got = AppendNativeChange(nil, 1, v.Copy, v.More, &c)
			} else if got = JoinNativeChange(got, 0, v.More, &c); len(got) > NativeFragment {
				return
			}
		}
		if got == nil {
			return
		}
	case [2]uint64:
		got = AppendNativeKeep(nil, uint32(v[0]), v[1])
	case NativeKeptInfo:
		got = AppendNativeKept(nil, v)
	case NativeTermsInfo:
		got = AppendNativeTerms(nil, v)
	case NativeGrantInfo:
		got = AppendNativeGrant(nil, v)
		if len(v.Sentence) > maxSentence {
			return
		}
	case slotsOf:
		got = AppendNativeSlots(nil, string(v))
	case secretOf:
		got = AppendNativeSecret(nil, v)
	default:
		return
	}
	a := NativeAssembly{Limit: MaxNativeBody}
	bodies := feed(t, &a, got)
	if len(bodies) != 1 || !bytes.Equal(bodies[0], body) {
		t.Errorf("%v %x is written as %x", typ, body, got)
	}
}
