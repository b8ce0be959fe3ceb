// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"fmt"
	"strings"
	"testing"

	"evensong/internal/cli"
	"evensong/internal/proto/datajson"
)

// A backup keeps times to live. Only such a file has format 2.
func TestTimesToLive(t *testing.T) {
	c := newCluster(t)
	c.put("m/a", "1")
	permanent := c.file("main")
	c.ask(datajson.Request{Do: datajson.DoPut, Map: "m", Key: "a", Value: []byte("1"), TTL: new(datajson.Seconds(30))})
	expiring := c.file("main")
	if !strings.Contains(permanent, formatOne) || !strings.Contains(expiring, formatTwo) {
		t.Errorf("the files are\n%s%s", permanent, expiring)
	}
	all := exportAll(t, c)
	const withTTL, without = `{"map":"m","key":"a","ttl":30,"value":1}`, `{"map":"m","key":"a","value":1}`
	for i, step := range []struct {
		file string
		o    ImportOptions
		code int
		want string
	}{
		{expiring, ImportOptions{Space: "copy"}, 0, withTTL},
		{expiring, ImportOptions{Space: "copy"}, 0, withTTL},
		{permanent, ImportOptions{Space: "main"}, cli.ExitRefused, withTTL},
		{permanent, ImportOptions{Space: "main", Replace: true}, 0, without},
		{all, ImportOptions{Space: "main", Replace: true}, 0, withTTL},
	} {
		err := Import(t.Context(), c, strings.NewReader(step.file), step.o, &strings.Builder{})
		if got := c.export(step.o.Space); status(err) != step.code || got != step.want+"\n" {
			t.Errorf("step %d: %v, %s", i, err, got)
		}
	}
}

// An export of 0.1.0 can have a permanent entry in the map of a lock.
func TestPermanentEntryOfLock(t *testing.T) {
	const entries = `{"map":"lock:backup","key":"note","value":"paused"}` + "\n" + `{"map":"m","key":"k","value":1}` + "\n"
	const file = `{"format":"evensong data 1","space":"main"}` + "\n" + entries
	c := newCluster(t)
	out, err := importText(t, c, file, ImportOptions{Edited: true})
	if err != nil || c.export("main") != entries || !strings.HasPrefix(out, "imported 2 entries") {
		t.Errorf("%v, %s", err, out)
	}
}

// An import says whether values or times to live differ.
func TestWhatDiffers(t *testing.T) {
	for _, row := range []struct{ b, want string }{{"1", "another time to live"}, {"2", "another value or time to live"}} {
		c := newCluster(t)
		c.put("m/a", "1")
		c.put("m/b", "1")
		file := c.file("main")
		c.ask(datajson.Request{Do: datajson.DoPut, Map: "m", Key: "a", Value: []byte("1"), TTL: new(datajson.Seconds(30))})
		c.put("m/b", row.b)
		for _, o := range []ImportOptions{{}, {Keep: true}, {Replace: true}} {
			out, err := importText(t, c, file, o)
			if !strings.Contains(fmt.Sprint(out, err), row.want) {
				t.Errorf("%+v: %s, %v, want %s", o, out, err, row.want)
			}
		}
	}
}
