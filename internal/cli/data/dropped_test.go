// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/cli"
	store "evensong/internal/proto/data"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
	"evensong/internal/server/wal"
	"evensong/internal/testing/testtext"
)

func TestDropped(t *testing.T) {
	dir := t.TempDir()
	log, _, err := wal.Open(wal.Folder(dir), 1)
	if err != nil {
		t.Fatal(err)
	}
	o, all := update.Operation{Client: 1, Number: 1, Space: "main", Object: "m"}, update.Operation{Client: 1, Number: 1, Space: "s"}
	c := replica.Nothing()
	c.Epoch = 1_000_000
	for i, encoded := range [][]byte{
		o.AppendPut(nil, "a", []byte(`{"n":1}`)), update.AppendKeepalive(nil, 1, 1), o.AppendSwap(nil, "b", 3, []byte("paid")), o.AppendAdd(nil, -2),
		all.AppendTransact(nil, nil, []update.Write{
			{Do: update.WriteDelete, Kind: update.Map, Object: "m", Key: "c"}, {Do: update.WritePut, Kind: update.Map, Object: "n", Key: "d", Value: []byte{255}},
		}),
	} {
		c.Dropped = append(c.Dropped, replica.Dropped{Epoch: c.Epoch, Position: update.Position(10 + i),
			Update: encoded})
	}
	last := &replica.Change{Epoch: c.Epoch, Entries: slices.Values([][]byte{o.AppendPut([]byte{0}, "e", []byte("1")), []byte("\x00torn")})}
	for _, c := range []*replica.Change{c, last} {
		if err := log.Write(c); err != nil {
			t.Fatal(err)
		}
	}
	log.Close()
	shorten := func(name string) {
		b, _ := os.ReadFile(filepath.Join(dir, name))
		testtext.WriteFile(t, filepath.Join(dir, name), b[:len(b)-1])
	}
	shorten("log-0000000000000001")

	var out strings.Builder
	want := `POSITION  OPERATION          SPACE  OBJECT  KEY  VALUE
10        put                main   m       a    {"n":1}
12        put (conditional)  main   m       b    paid
13        add                main   m       -    -2
14        delete             s      m       c    -
14        put                s      n       d    (1 bytes; see -o json)
0         tail               -      -       -    (129 bytes; see -o json)
0         put (in the tail)  main   m       e    1
`
	if err := Dropped(dir, false, &out); err != nil || out.String() != want {
		t.Errorf("got %v\n%swant\n%s", err, &out, want)
	}
	out.Reset()
	shorten("dropped")
	err = Dropped(dir, true, &out)
	want = `{"began":"1970-01-01T00:00:01Z","position":12,"operation":"put","space":"main","object":"m","key":"b","text":"paid","conditional":true}`
	exit, _ := errors.AsType[*cli.ExitError](err)
	if exit == nil || exit.Code != cli.ExitFailure || !strings.Contains(out.String(), want) {
		t.Errorf("a damaged list: %v\n%s", err, &out)
	}
	if err := Dropped(filepath.Join(dir, "typo"), false, &out); err == nil || !strings.Contains(err.Error(), "there is no directory") {
		t.Error(err)
	}
}

// Several records can hold the same entry. An operator who reapplies the list must not repeat its update.
func TestDroppedListsUpdateOnce(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	log, _, err := wal.Open(wal.Folder(dir), 1)
	check(err)
	write := func(from update.Position, entries ...[]byte) {
		check(log.Write(&replica.Change{Epoch: 1, From: from, Entries: slices.Values(entries)}))
	}
	add := func(delta int64) []byte {
		o := update.Operation{Client: 1, Number: 1, Space: "s", Object: "c"}
		return o.AppendAdd([]byte{0}, delta)
	}
	write(0, []byte("\x00intact"))
	write(1, add(5))
	write(1, add(5), add(6))
	write(2, add(7))
	log.Close()
	segment := filepath.Join(dir, "log-0000000000000001")
	content, err := os.ReadFile(segment)
	check(err)
	check(os.WriteFile(segment, bytes.Replace(content, []byte("intact"), []byte("broken"), 1), 0o600))

	const want = `POSITION  OPERATION  SPACE  OBJECT  KEY  VALUE
1         add        s      c       -    5
2         add        s      c       -    6
2         add        s      c       -    7
`
	var out strings.Builder
	check(Dropped(dir, false, &out))
	if out.String() != want {
		t.Errorf("got\n%swant\n%s", &out, want)
	}
}

// The writes of rules 2 have names, and a range shows its keys.
func TestDroppedRangesAndTimes(t *testing.T) {
	var changes []droppedChange
	for _, w := range []update.Write{
		{Do: update.WriteExpiring, Kind: update.Map, Object: "m", Key: "a", Value: []byte("1"), TTL: 30 * time.Second},
		update.DeletePrefix("m", "app/"), update.DeletePrefix("m", ""), update.DeleteSpace(),
		{Do: update.WriteBreak, Kind: update.Map, Object: "lock:l", Key: "k"},
		{Do: update.WriteRestore, Kind: update.Map, Object: "lock:l", Key: "k", Value: []byte("2")},
	} {
		o := update.Operation{Client: 1, Number: 1, Space: "s"}
		for _, i := range store.Describe(o.AppendTransact(nil, nil, []update.Write{w})) {
			changes = append(changes, changeOf(&i))
		}
	}
	const want = `POSITION  OPERATION      SPACE  OBJECT  KEY              VALUE
0         put (ttl 30s)  s      m       a                1
0         delete-range   s      m       (prefix "app/")  -
0         delete-range   s      m       (all)            -
0         delete-range   s      -       (all)            -
0         break          s      lock:l  k                -
0         restore        s      lock:l  k                2
`
	var out strings.Builder
	if err := droppedTable(changes, &out); err != nil || out.String() != want {
		t.Errorf("got %v\n%swant\n%s", err, &out, want)
	}
}

func TestDroppedBinaryKeys(t *testing.T) {
	ops := []store.Op{
		{Kind: store.OpPut, Keys: store.Keys{Key: []byte("\xff")}},
		{Kind: store.OpDelete, Keys: store.Keys{Key: []byte("\xfe"), End: []byte{0}}},
	}
	u := store.StoreUpdate{Do: store.StoreTxn, Txn: store.Txn{Then: ops}}
	o := update.Operation{Client: 1, Number: 1, Space: update.StoreSpace}
	var got []string
	for _, i := range store.Describe(o.AppendStore(nil, u.Append(nil))) {
		c := changeOf(&i)
		got = append(got, c.keys(), c.Key, string(c.KeyBytes))
	}
	if want := []string{`"\xff"`, "", "\xff", `(from "\xfe" on)`, "", "\xfe"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestDroppedStoreKeepsItsSecret(t *testing.T) {
	w := update.Write{Do: update.WriteEphemeral, Kind: update.Log, Object: "db", Key: "!store/1"}
	w.Value = []byte("secret")
	c := changeOf(&store.Intent{Write: w})
	if c.Value != nil || c.Text != nil || c.Bytes != nil {
		t.Errorf("the change has a value: %+v", c)
	}
}

// A retransmission has another position, and can confirm more answers. Equal changes of other operations are distinct.
func TestDroppedListsRetransmissionOnce(t *testing.T) {
	add := func(client update.Registration, number, confirmed uint64, counter string) []byte {
		o := update.Operation{Client: client, Number: number, Confirmed: confirmed, Space: "s", Object: counter}
		return o.AppendAdd(nil, 1)
	}
	const otherEpoch = 5 // the position of the only update of other data
	for name, c := range map[string]struct {
		log  [][]byte
		want []uint64 // positions
	}{
		"retransmitted": {[][]byte{add(1, 2, 0, "a"), add(1, 2, 0, "a"), add(1, 2, 1, "a")}, []uint64{0}},
		"distinct": {[][]byte{
			add(1, 1, 0, "a"), add(1, 2, 0, "a"), add(2, 1, 0, "a"), add(1, 1, 0, "b"), add(1, 1, 0, "a"),
			otherEpoch: add(1, 1, 0, "a"),
		}, []uint64{0, 1, 2, 3, otherEpoch}},
		"too early": {[][]byte{
			add(1, 2, 0, "b"), add(1, 3, 0, "c"), add(1, 1, 0, "a"), add(1, 2, 0, "b"), add(1, 3, 0, "c"),
		}, []uint64{2, 3, 4}},
		"in order twice": {[][]byte{
			add(1, 1, 0, "a"), add(1, 2, 0, "b"), add(1, 1, 0, "a"), add(1, 2, 0, "b"),
		}, []uint64{0, 1}},
	} {
		change := replica.Nothing()
		change.Epoch = 1
		for i, encoded := range c.log {
			u := replica.Dropped{Epoch: update.Epoch(1 + i/otherEpoch), Position: update.Position(i), Update: encoded}
			change.Dropped = append(change.Dropped, u)
		}
		dir := t.TempDir()
		log, _, err := wal.Open(wal.Folder(dir), 1)
		if err != nil {
			t.Fatal(err)
		}
		err = log.Write(change)
		log.Close()
		var out bytes.Buffer
		var listed []droppedChange
		if err := errors.Join(err, Dropped(dir, true, &out), json.Unmarshal(out.Bytes(), &listed)); err != nil {
			t.Fatal(err)
		}
		var got []uint64
		for _, l := range listed {
			got = append(got, l.Position)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: the positions are %v, want %v", name, got, c.want)
		}
	}
}
