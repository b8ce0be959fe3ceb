// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/testing/testrelease"
)

// largeReader is testdata/largereader in Python.
const largeReader = `
import json, sys, evensong
with evensong.Space(sys.argv[1], "etcd", timeout=60) as space, space.lock(sys.argv[2]) as lock:
    print("ready", flush=True)
    for entry in space.watch("keys"):
        if entry.key == "large":
            length = len(json.loads(entry.value))
        if entry.key == "over":
            break
    assert lock.held()
    print(length, flush=True)
`

// TestLargestRequestsOfEtcd: etcd's clients send the largest values and transactions. Programs hold locks
// meanwhile, and get the value. The ring stays. A wiped daemon copies the value, and an export brings it back.
func TestLargestRequestsOfEtcd(t *testing.T) {
	enabled(t)
	programs := [][]string{ // the PYTHONPATH and the command of each reader
		{"", testrelease.Build(t, "./internal/testing/e2e/testdata/largereader")},
		{"../../../clients/python", "python3", "-S", "-c", largeReader},
	}
	k := newKeepers(t, 3)
	k.withEtcd = true
	k.moreEnv = []string{"EVENSONG_ETCD_MAX_REQUEST_BYTES=10MiB", "EVENSONG_ETCD_MAX_TXN_OPS=10000"}
	o := k.operate("")
	a := o.daemons[0]
	b := o.daemons[1]
	c := o.daemons[2]
	put := func(d *daemon, key string, length int) {
		value := `"` + strings.Repeat("v", length) + `"` // programs read it as JSON
		o.callEtcd(d, "kv/put", map[string]any{"key": []byte(key), "value": []byte(value)})
	}
	const length = data.MaxLargeValue - 100
	var outputs []func() string
	for i, p := range programs {
		outputs = append(outputs, o.startReader(o.daemons[i%3], fmt.Sprint("lock", i), p[0], p[1:]))
	}

	began := time.Now()
	ops := make([]any, data.MaxTxnOps)
	for i := range ops {
		ops[i] = map[string]any{"request_put": map[string]any{"key": fmt.Append(nil, "k", i), "value": []byte(`""`)}}
	}
	put(b, "large", length)
	o.callEtcd(c, "kv/txn", map[string]any{"success": ops})
	put(a, "over", 0)
	for i, p := range programs {
		changed := outputs[i]()
		copied := o.startReader(a, "late", p[0], p[1:])() // its first copy has the value
		if changed != fmt.Sprintln(length) || copied != fmt.Sprintln(length) {
			t.Errorf("%s %s ends with %q, and then with %q", p[0], p[1], changed, copied)
		}
	}
	o.wantCalm(began)

	o.stop(c)
	o.move(c, ".state", ".lost")
	o.start(c)
	o.whole()
	file := filepath.Join(o.dir, "etcd.backup")
	o.until(c, "", "data export --space etcd", "-f", file)
	put(a, "large", 1)
	o.until(a, "", "data import --exact", file)
	kvs := o.callEtcd(c, "kv/range", map[string]any{"key": []byte("large")}).KVs
	if len(kvs) != 1 || len(kvs[0].Value) != length+len(`""`) {
		t.Error("the import has not brought the value back")
	}
}

// startReader starts a command like testdata/largereader, and waits for "ready". rest waits for its end, and
// returns its further output and its errors.
func (o *operator) startReader(d *daemon, lock, pythonPath string, command []string) (rest func() string) {
	o.t.Helper()
	cmd := exec.CommandContext(o.ctx, command[0], append(command[1:], fmt.Sprint(d.addr(), ":", d.port), lock)...)
	cmd.Env = append(os.Environ(), "PYTHONPATH="+pythonPath, "PYTHONDONTWRITEBYTECODE=1")
	p := o.spawn(cmd)
	rest = func() string {
		out, _ := io.ReadAll(p.out) // the caller compares it
		<-p.Ended
		return string(out) + p.Output()
	}
	if line, err := p.out.ReadString('\n'); line != "ready\n" {
		o.fatalf("%s %s says %s%s (%v)", pythonPath, command[0], line, rest(), err)
	}
	return rest
}
