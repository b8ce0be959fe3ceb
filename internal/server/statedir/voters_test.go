// SPDX-License-Identifier: Apache-2.0

package statedir

import (
	"bytes"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"evensong/internal/proto/membership"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/replica"
)

var someVoters = membership.KnownVoters{Family: 2, Peers: 7, Past: []packet.NameHash{1, 1 << 63},
	Addrs: []membership.VoterAddr{
		{Name: "a b\n", Addr: netip.MustParseAddrPort("192.0.2.1:4803")},
		{Name: "c", Addr: netip.MustParseAddrPort("[fe80::1%eth0]:4803")},
	}}

func TestVotersFileNoticesDamage(t *testing.T) {
	named := someVoters
	named.Origin, named.Host, named.Hosts = 1, "d.example:4803", []packet.HostName{{Name: "c", Host: "c.example:1"}}
	b := encodeVoters(&named)
	if got, err := decodeVoters(b); err != nil || !reflect.DeepEqual(got, named) {
		t.Fatalf("got %+v, %v", got, err)
	}
	if plain := encodeVoters(&someVoters); !strings.HasPrefix(string(plain), "evensong voters 1\n") {
		t.Errorf("the previous release would ignore %s", plain)
	}
	for i := range 8 * len(b) {
		damaged := slices.Clone(b)
		damaged[i/8] ^= 1 << (i % 8)
		_, flipErr := decodeVoters(damaged)
		_, cutErr := decodeVoters(b[:i/8])
		if flipErr == nil || cutErr == nil {
			t.Fatalf("accepts damage at bit %d", i)
		}
	}
}

func TestStoreWritesTheNewestVoters(t *testing.T) {
	dir := t.TempDir()
	if got, err := ReadVoters(dir); err != nil || got.Family != 0 {
		t.Fatalf("without a file: %+v, %v", got, err)
	}
	d, err := Open(configFor(dir))
	if err != nil {
		t.Fatal(err)
	}
	longest := membership.VoterAddr{Name: strings.Repeat("\x00", packet.MaxName), Addr: someVoters.Addrs[1].Addr}
	largest := membership.KnownVoters{
		Family: 4, Past: make([]packet.NameHash, packet.MaxRosterVoters),
		Addrs: slices.Repeat([]membership.VoterAddr{longest}, replica.MaxVoters),
		Hosts: slices.Repeat([]packet.HostName{{Name: longest.Name, Host: strings.Repeat("h", packet.MaxName)}}, replica.MaxVoters),
	}
	d.StoreVoters(&someVoters)
	d.StoreVoters(&largest)
	if len(d.queue) != 1 {
		t.Errorf("%d jobs wait", len(d.queue))
	}
	go d.Run()
	d.Close()
	<-d.done
	if got, err := ReadVoters(dir); err != nil || !reflect.DeepEqual(got, largest) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestStoreRepeatsAFailedWriteOfVoters(t *testing.T) {
	failures := 0
	d := &Dir{cfg: configFor(filepath.Join(t.TempDir(), "state")), unwritten: &someVoters}
	d.cfg.VotersFailed = func(error) { failures++ }
	d.writeVoters()
	d.writeVoters()
	if err := os.Mkdir(d.cfg.Path, 0o700); err != nil {
		t.Fatal(err)
	}
	d.writeVoters()
	if got, err := ReadVoters(d.cfg.Path); err != nil || got.Family != someVoters.Family || failures != 1 {
		t.Errorf("got %+v, %v after %d warnings", got, err, failures)
	}
}

func FuzzVotersFile(f *testing.F) {
	f.Add(encodeVoters(&someVoters))
	f.Fuzz(func(t *testing.T, b []byte) {
		if known, err := decodeVoters(b); err == nil && !bytes.Equal(encodeVoters(&known), b) {
			t.Fatalf("%+v has another encoding", known)
		}
	})
}
