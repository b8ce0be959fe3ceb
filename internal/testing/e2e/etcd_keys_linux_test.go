// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/testing/testtext"
)

// TestKeysOfEtcd: daemons without the port take etcd's keys by an import. Commands show them;
// "kv watch" is a Go program with a copy. A state directory has them, and a recovery raises their revision.
// The recovery also stops the copies of programs, and leaves voters that an operator can change.
func TestKeysOfEtcd(t *testing.T) {
	t.Parallel()
	o := newOperator(t, 3, "")
	a, b, c := o.daemons[0], o.daemons[1], o.daemons[2]
	ff := func(n int) string { return base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{0xff}, n)) }
	const key = `{"map":"keys","create_revision":2,"mod_revision":9,"puts":3,`
	file := filepath.Join(o.dir, "etcd.backup")
	lines := []string{
		`{"format":"evensong data 2","space":"etcd"}`, `{"revision":9}`,
		key + `"key":"empty","text":""}`, key + `"key":"text","text":"hello"}`,
		key + `"key_bytes":"/w==","text":"binary"}`,
		key + fmt.Sprintf(`"key":"large","bytes":%q}`, ff(data.MaxStoreValue)),
		key + fmt.Sprintf(`"key_bytes":%q,"text":"long"}`, ff(data.MaxStoreKey)),
	}
	testtext.WriteFile(t, file, strings.Join(lines, "\n"))
	want := func(line string, parts ...string) {
		t.Helper()
		out := o.until(b, parts[0], line)
		for _, part := range parts {
			if !strings.Contains(out, part) {
				t.Errorf("%s: %.500s, want %s", line, out, part)
			}
		}
	}
	clock := revisionOfClock()
	imported := lastNumber(t, o.until(a, "keep their revisions", "data import --edited", file), "has revision ")
	if imported < clock || imported >= data.LongRevision {
		t.Errorf("the import gives revision %d at the time %d", imported, clock)
	}
	exported := fmt.Sprintf(`{"revision":%d}`, imported+1)
	o.until(a, "", "kv put --space etcd keys/native word")
	want("kv list --space etcd keys", "hello", "word", "(1572864 bytes)", `"\xff"`, `\xff\xff"`)
	want("kv get --space etcd keys/\xff", "binary")
	want("kv watch --space etcd --count 6 keys",
		`empty = large = (1572864 bytes) native = word text = hello "\xff" = binary`)
	want("data export --space etcd", exported, `"puts":1,"text":"word"`)

	o.until(c, "word", "kv get --space etcd keys/native")
	o.until(a, "", "kv put orders/1 paid")
	orders := openMap[string](o.ctx, t, o.open(o.ctx, sockets(o.daemons, 0), "main"), "orders")
	o.stop(a, b, c)
	o.until(c, exported, "data export --space etcd --dir", c.path(".state"))
	o.move(a, ".state", ".lost")
	o.move(b, ".state", ".lost")
	o.start(a, b, c)
	o.until(a, "evensong data recover", "status")
	o.until(b, "newest", "data recover --from d3")
	clock = revisionOfClock()
	o.until(a, "recovered", "data recover --yes --from "+c.name)
	out := o.until(b, `"mod_revision":9,"puts":3,"text":"hello"`, "data export --space etcd")
	recovered := lastNumber(t, out, `{"revision":`)
	if recovered < max(clock, imported+2) || recovered >= data.LongRevision {
		t.Errorf("the recovery gives revision %d at the time %d", recovered, clock)
	}
	o.awaitStopped(orders)
	o.until(b, "VOTER COMPLETE MAY STOP d1 yes yes d2 yes yes d3 yes yes", "data voters")
	c.kill()
	o.until(a, "d3 is no longer a voter", "data voters remove d3")
	c.start()
	o.until(a, "d3 is a voter", "data voters add d3")
}

// revisionOfClock returns the steps of 20 µs since 2026.
func revisionOfClock() int64 {
	return int64(time.Since(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)) / (20 * time.Microsecond))
}

// lastNumber returns the number after the last label in a text.
func lastNumber(t *testing.T, text, label string) (n int64) {
	t.Helper()
	_, err := fmt.Sscanf(text[max(strings.LastIndex(text, label), 0):], label+"%d", &n)
	if err != nil {
		t.Fatalf("no %q in %.500s: %v", label, text, err)
	}
	return n
}
