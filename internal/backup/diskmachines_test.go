// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"evensong/internal/proto/datajson"
	"evensong/internal/proto/disklog"
	"evensong/internal/proto/update"
	"evensong/internal/shared/dataclient"
)

var allModes = []ImportOptions{{}, {Keep: true}, {Replace: true}, {Exact: true}}

func (c *cluster) transact(steps ...datajson.Step) {
	c.t.Helper()
	must(c.Ask(c.t.Context(), datajson.Request{Do: datajson.DoTransact, Space: "main", Then: steps}))(c.t)
}

func (c *cluster) deleteMachine(name string) {
	c.transact(datajson.Step{Do: datajson.DoDelete, Map: name, Machine: true})
}

// beginOnDisk writes the log of a disk machine that has begun.
func (c *cluster) beginOnDisk(name string, id uint64) {
	base := (&disklog.Base{Mark: disklog.Mark{ID: id}, Copies: 1}).Encode(update.FirstPosition)
	c.transact(put(name, update.BornKey, nil), put(name, update.BaseKey, base),
		put(name+update.SnapshotSuffix, update.HeadKey, base), put(name, disklog.OriginKey, []byte("1")),
		put(name, "!roster", []byte("a")), put(name, "!refused/b", nil), put(name, "!copies", []byte("0000000003")))
}

// beginInMemory writes a state machine with an operation for each text.
func (c *cluster) beginInMemory(name string, operations ...string) {
	c.transact(put(name, update.BornKey, nil), put(name, update.WantedKey, nil))
	c.operate(name, operations...)
}

func (c *cluster) operate(name string, operations ...string) {
	for _, text := range operations {
		c.transact(put(name, "", (&update.Envelope{Number: 1, Operation: []byte(text)}).Append(nil)))
	}
}

// log returns the entries of a state machine, with their versions.
func (c *cluster) log(name string) (text string) {
	for _, object := range []string{name, name + update.SnapshotSuffix} {
		c.s.Scan("main", object, "", func(key, value []byte, version uint64) bool {
			text += fmt.Sprintf("%s=%q at %d\n", key, value, version)
			return true
		})
	}
	return text
}

func TestImportKeepsLogOfDiskMachine(t *testing.T) {
	for kind, begin := range map[string]func(*cluster){
		"on disk":   func(c *cluster) { c.beginOnDisk("db", 1) },
		"in memory": func(c *cluster) { c.beginInMemory("db", "old") },
		"absent":    func(*cluster) {},
	} {
		from := newStoreCluster(t)
		from.put("settings/limit", "10")
		begin(from)
		for _, o := range allModes {
			c := newStoreCluster(t)
			c.beginOnDisk("db", 1)
			c.operate("db", "new")
			want := c.log("db")
			said, err := importText(t, c, exportAll(t, from), o)
			if err != nil || c.log("db") != want || c.export("main") != from.export("main") {
				t.Errorf("%s, %+v: %v; the log has\n%s", kind, o, err, c.log("db"))
			}
			isNamed := strings.Contains(said, "kept the log of 1 disk machine (db)")
			if isNamed != (o.Exact || kind != "absent") || strings.Contains(said, "warning") {
				t.Errorf("%s, %+v: %s", kind, o, said)
			}
		}
	}
}

func TestImportWritesIncompleteLogOfDiskMachine(t *testing.T) {
	from := newStoreCluster(t)
	from.beginOnDisk("db", 1)
	from.operate("db", "old")
	mark := put("db", update.BaseKey, []byte(update.Importing))
	for kind, begin := range map[string]func(*cluster){
		"missing":            func(*cluster) {},
		"beside a kept one":  func(c *cluster) { c.beginOnDisk("other", 3) },
		"half imported":      func(c *cluster) { c.transact(put("db", update.BornKey, nil), mark) },
		"marked by an older": func(c *cluster) { c.beginOnDisk("db", 3); c.transact(mark) },
	} {
		for _, o := range allModes {
			c := newStoreCluster(t)
			begin(c)
			said, err := importText(t, c, exportAll(t, from), o)
			if err != nil || !strings.Contains(said, `lacks the state of 1 disk machine ("db"`) {
				t.Errorf("%s, %+v: %v, %s", kind, o, err, said)
			}
			log := c.log("db")
			has := func(text string) bool { return strings.Contains(log, text) }
			if !has("old") || !has(`!copies="0000000003"`) ||
				slices.ContainsFunc([]string{"importing", "!origin", "!roster", "!refused"}, has) {
				t.Errorf("%s, %+v: the log has\n%s", kind, o, log)
			}
		}
	}
}

func TestExactImportRestoresMachinesBesideKeptLog(t *testing.T) {
	from := newStoreCluster(t)
	from.beginInMemory("changed", "old")
	from.beginInMemory("deleted", "old")
	from.beginInMemory("now-a-map", "old")
	c := newStoreCluster(t)
	c.beginOnDisk("db", 1)
	c.beginInMemory("changed", "new")
	c.beginInMemory("added", "new")
	c.put("now-a-map/key", "new")
	said := must(importText(t, c, exportAll(t, from), ImportOptions{Exact: true}))(t)
	for _, name := range []string{"changed", "deleted", "now-a-map"} {
		if log := c.log(name); !strings.Contains(log, "old") || strings.Contains(log, `new"`) {
			t.Errorf("%s has\n%s", name, log)
		}
	}
	if c.log("added") != "" || c.log("db") == "" || !strings.Contains(said, "3 state machines") {
		t.Errorf("%s\nadded: %s\ndb: %s", said, c.log("added"), c.log("db"))
	}
}

// The room for an exact import includes the machines that follow its commit, and a kept log frees none.
func TestExactImportChecksRoomBesideKeptLog(t *testing.T) {
	large := strings.Repeat("x", 100_000)
	from := newStoreCluster(t)
	from.beginOnDisk("db", 1)
	from.operate("db", large, large, large) // needs no room
	from.beginInMemory("m", large)
	for room, fits := range map[int64]bool{90_000: false, 110_000: true} {
		c := newStoreCluster(t)
		c.beginOnDisk("db", 1)
		c.operate("db", slices.Repeat([]string{large}, 11)...)
		c.put("settings/limit", "0")
		c.s.Apply(update.AppendLimit(nil, uint64(int64(c.s.Bytes())+room)))
		_, err := importText(t, c, exportAll(t, from), ImportOptions{Exact: true})
		if (err == nil) != fits || dataclient.IsFull(err) == fits || (c.log("settings") == "") != fits {
			t.Errorf("with %d bytes of room: %v", room, err)
		}
	}
}

// A disk machine takes the name of another machine just before the first change of the import.
func TestImportKeepsDiskMachineThatBeginsMeanwhile(t *testing.T) {
	for _, x := range []struct {
		o               ImportOptions
		inFile, besides string
	}{
		{ImportOptions{Replace: true}, "db", ""},
		{ImportOptions{Exact: true}, "db", ""},
		{ImportOptions{Exact: true}, "db", "kept"},
		{ImportOptions{Exact: true}, "another", "kept"},
	} {
		from := newStoreCluster(t)
		from.beginInMemory(x.inFile, "old")
		c := newStoreCluster(t)
		c.beginInMemory("db", "new")
		if x.besides != "" {
			c.beginOnDisk(x.besides, 3)
		}
		want := ""
		c.before = func(n int) error {
			if n == 1 {
				c.deleteMachine("db")
				c.beginOnDisk("db", 1)
				want = c.log("db")
			}
			return nil
		}
		file := exportAll(t, from)
		_, err := importText(t, c, file, x.o)
		if !strings.Contains(fmt.Sprint(err), "meanwhile") || c.log("db") != want {
			t.Errorf("%+v: %v; the log has\n%s", x, err, c.log("db"))
		}
		must(importText(t, c, file, x.o))(t)
	}
}
