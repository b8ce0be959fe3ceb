// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"evensong/internal/testing/testcluster"
)

// sqlPatience bounds each wait. It suffices for a transfer of some GiB on a busy machine.
const sqlPatience = 5 * time.Minute

// A sqlCluster has three processes of examples/sqlite on loopback. Each is an embedded member with a disk machine.
type sqlCluster struct {
	*testcluster.Cluster
	t    *testing.T
	http http.Client
}

// sqlProgram builds the example, which needs a C compiler.
var sqlProgram = sync.OnceValues(func() (string, error) {
	program := filepath.Join(testcluster.BuildDir, "sqlite")
	build := exec.Command("go", "build", "-C", "../../../examples/sqlite", "-o", program)
	build.Env = append(build.Environ(), "CGO_ENABLED=1")
	return program, testcluster.Finish(build)
})

// newSQLCluster starts no member. A logBytes of zero selects the default.
func newSQLCluster(t *testing.T, logBytes int) *sqlCluster {
	enabled(t)
	program, err := sqlProgram()
	if err != nil {
		t.Fatal(err)
	}
	c := &sqlCluster{Cluster: testcluster.New(t, program, "a", "b", "c"), t: t}
	c.http = http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 16}, Timeout: sqlPatience}
	key := strings.Repeat("0123456789abcdef", 4)
	var members []string
	for _, d := range c.Daemons {
		members = append(members, d.Name+"="+d.Addr)
	}
	for _, d := range c.Daemons {
		d.Args = []string{"env", "SQL_MEMBERS=" + strings.Join(members, ","), "SQL_KEY=" + key,
			program, "-log-bytes", strconv.Itoa(logBytes), d.Name, strconv.Itoa(d.Port + 1)}
	}
	return c
}

func (c *sqlCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// path names a file or folder of a member.
func (c *sqlCluster) path(member int, name string) string {
	return filepath.Join(c.Dir, "sql-"+c.Daemons[member].Name, name)
}

// start starts the members that do not run.
func (c *sqlCluster) start() {
	for _, d := range c.Daemons {
		if !d.Running() {
			d.Kill() // it objects if the member has ended by itself
			d.Start()
		}
	}
}

// startAndWait also waits until each member answers a query, and passes the probe for rolling restarts.
func (c *sqlCluster) startAndWait() {
	c.t.Helper()
	c.start()
	c.agreed("SELECT 1")
	for i := range c.Daemons {
		c.until(func() error { return c.call(i, "GET /evensong/readyz?data=true&first=false&machines=true", nil, nil) })
	}
}

// kill ends some members at once: all are stopped before the first one dies.
func (c *sqlCluster) kill(members ...int) {
	c.t.Helper()
	for _, i := range members {
		c.must(c.Daemons[i].Signal(syscall.SIGSTOP))
	}
	for _, i := range members {
		c.Daemons[i].Kill()
	}
}

// until repeats an attempt until it succeeds. All members must run meanwhile.
func (c *sqlCluster) until(attempt func() error) {
	c.t.Helper()
	deadline := time.Now().Add(sqlPatience)
	for err := attempt(); err != nil; err = attempt() {
		hasEnded := slices.ContainsFunc(c.Daemons, func(d *testcluster.Daemon) bool { return !d.Running() })
		if hasEnded || time.Now().After(deadline) {
			c.t.Fatal(err)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// call sends a request with a body in JSON, and decodes the answer unless result is nil.
func (c *sqlCluster) call(member int, request string, body, result any) error {
	d := c.Daemons[member]
	method, path, _ := strings.Cut(request, " ")
	text, err := json.Marshal(body)
	if err != nil {
		return err
	}
	r, err := http.NewRequest(method, fmt.Sprintf("http://127.0.0.1:%d%s", d.Port+1, path), bytes.NewReader(text))
	if err != nil {
		return err
	}
	response, err := c.http.Do(r)
	if err != nil {
		return err
	}
	text, err = io.ReadAll(response.Body)
	err = cmp.Or(err, response.Body.Close())
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s at %s: %s: %s", request, d.Name, response.Status, text)
	}
	if err != nil || result == nil {
		return err
	}
	return json.Unmarshal(text, result)
}

// exec writes. An ID, unless it is empty, makes a retry safe.
func (c *sqlCluster) exec(member int, id, text string, args ...any) error {
	return c.call(member, "POST /exec", map[string]any{"ID": id, "SQL": text, "Args": args}, nil)
}

func (c *sqlCluster) query(member int, text string) (rows [][]int, err error) {
	err = c.call(member, "POST /query", map[string]string{"SQL": text}, &rows)
	return rows, err
}

// agreed returns the rows of a query, which must be equal at all members.
func (c *sqlCluster) agreed(text string) (first [][]int) {
	c.t.Helper()
	for i, d := range c.Daemons {
		var rows [][]int
		c.until(func() (err error) {
			rows, err = c.query(i, text)
			return err
		})
		if i == 0 {
			first = rows
		}
		if !slices.EqualFunc(rows, first, slices.Equal) {
			c.t.Fatalf("%s: a and %s have different rows", text, d.Name)
		}
	}
	return first
}

// transfers counts the snapshots that the members have begun to receive, in all their runs.
func (c *sqlCluster) transfers() (n int) {
	for _, d := range c.Daemons {
		n += strings.Count(d.Output(), "a store begins to receive a snapshot")
	}
	return n
}
