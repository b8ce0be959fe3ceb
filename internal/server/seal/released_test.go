// SPDX-License-Identifier: Apache-2.0

package seal

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"testing"
	"time"
)

// released is what two released daemons send each other when they have just started, in the order of
// TestReleased.
var released = []string{
	"45530100da68457e6101020300000000000000000100000000000000017705d5db097225207faf46e143bdce620a16b4bb9e9412abee5454",
	"45530101da68457e620102030000000000000000010000000000000004d7d211f0393f73b55e91c6b8af674276fc7e7068eedeabfb7408b529c6bbcb90f1f4e2732bdf0689776c2a20c0252d11078893b0d3e40225307518",
	"45530101da68457e6101020300000000000000000200000000000000d1233322fffa53649c93852f570ad7e3192f8f0687b837f00b663ddc81274031adf5992b6c208c5f3e9a6f4b30b70b926f2e0c2567fc40877a1da468",
	"45530101da68457e62010203000000000000000002000000000000001df664b0c4e33a939ca4616978cd14389208bbf06f7a061f3bdc7cc96e62f59ba745833bd41b4f9de75cb24b592ae5c9a12a6558ca22fc58030ecd7b",
	"45530100da68457e61010203000000000000000003000000000000002a60a6130b4e4f540a69db9409fb608b61718bdf01e2",
	"45530100da68457e6201020300000000000000000300000000000000a5dbb810b335f30840271f00c5b1187542510f6cd3a1ad2c19261d",
}

// With the same random numbers, two daemons send each other the same datagrams as released ones.
func TestReleased(t *testing.T) {
	secret, err := ParseSecret("b97a1c5ed4c97977b9a790aeb300ba29c6132dec6ccddbcd80d019dbbc4c471c")
	if err != nil {
		t.Fatal(err)
	}
	key, err := NewKey(secret)
	if err != nil {
		t.Fatal(err)
	}
	keys, err := NewKeys(key)
	if err != nil {
		t.Fatal(err)
	}
	box := func(n byte) *Box {
		x := New(keys)
		x.salt = Salt{n, 1, 2, 3}
		x.cookies = hmac.New(sha256.New, []byte{n})
		x.SetKeys(keys)
		return x
	}
	a, b := box('a'), box('b')
	var sent [][]byte
	send := func(p []byte) []byte {
		sent = append(sent, bytes.Clone(p))
		return p
	}
	open := func(x *Box, p []byte, want Verdict, text string) (hello []byte) {
		t.Helper()
		got, hello, v := x.Open(time.Second, here, bytes.Clone(p))
		if v != want || string(got) != text {
			t.Errorf("%v, %q; want %v, %q", v, got, want, text)
		}
		return hello
	}
	question := send(open(b, send(a.Seal(nil, []byte("first packet"))), Unproven, ""))
	answer := send(open(a, question, Hello, ""))
	last := send(open(b, answer, Hello, ""))
	open(a, last, Hello, "")
	open(b, send(a.Seal(nil, []byte("packet"))), Opened, "packet")
	open(a, send(b.Seal(nil, []byte("packet back"))), Opened, "packet back")

	for i, p := range sent {
		if got := hex.EncodeToString(p); i >= len(released) || got != released[i] {
			t.Errorf("datagram %d\n got %s", i, got)
		}
	}
}
