// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"evensong/internal/testing/testcluster"
)

const sqlPatience = 5 * time.Minute // bounds each wait; it suffices for a transfer of some GiB on a busy machine

// A sqlCluster has three processes of examples/sqlite on loopback. Each is an embedded member with a disk machine.
type sqlCluster struct {
	*testcluster.Cluster
	t    *testing.T
	http http.Client

	acknowledged sync.Map     // the numbers of transfers
	sent, floor  atomic.Int64 // the last number; each later read must count at least so many transfers
}

// sqlProgram builds the example, which needs a C compiler.
var sqlProgram = sync.OnceValues(func() (string, error) {
	program := filepath.Join(testcluster.BuildDir, "ledger")
	build := exec.Command("go", "build", "-C", "../../../examples/sqlite", "-o", program)
	build.Env = append(build.Environ(), "CGO_ENABLED=1")
	return program, testcluster.Finish(build)
})

// newSQLCluster starts no member. A logBytes of zero selects the default.
func newSQLCluster(t *testing.T, logBytes int) *sqlCluster {
	enabled(t)
	program, err := sqlProgram()
	c := &sqlCluster{Cluster: testcluster.New(t, program, "a", "b", "c"), t: t}
	c.must(err)
	c.http = http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 16}, Timeout: sqlPatience}
	members := fmt.Sprintf("a=%s,b=%s,c=%s", c.Daemons[0].Addr, c.Daemons[1].Addr, c.Daemons[2].Addr)
	for _, d := range c.Daemons {
		d.Args = []string{"env", "LEDGER_MEMBERS=" + members,
			"LEDGER_KEY=" + strings.Repeat("0123456789abcdef", 4), program,
			"-log-bytes", strconv.Itoa(logBytes), d.Name, strconv.Itoa(d.Port + 1)}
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
	return filepath.Join(c.Dir, "ledger-"+c.Daemons[member].Name, name)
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
	c.start()
	for i := range c.Daemons {
		c.await(i, "POST /query", `{"SQL": "SELECT 1"}`)
		c.await(i, "GET /evensong/readyz?data=true&first=false&machines=true", "")
	}
}

// kill ends some members at once: all are stopped before the first one dies.
func (c *sqlCluster) kill(members ...int) {
	for _, i := range members {
		c.must(c.Daemons[i].Signal(syscall.SIGSTOP))
	}
	for _, i := range members {
		c.Daemons[i].Kill()
	}
}

// call sends a request, and returns the status and the body of the answer. The error is nil only for the status 200.
func (c *sqlCluster) call(member int, request, body string) (int, []byte, error) {
	method, path, _ := strings.Cut(request, " ")
	url := fmt.Sprintf("http://127.0.0.1:%d%s", c.Daemons[member].Port+1, path)
	r, _ := http.NewRequest(method, url, strings.NewReader(body))
	response, err := c.http.Do(r)
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", url, response.Status, text)
	}
	return response.StatusCode, text, err
}

// await repeats a request until it succeeds. All members must run meanwhile.
func (c *sqlCluster) await(member int, request, body string) []byte {
	c.t.Helper()
	for deadline := time.Now().Add(sqlPatience); ; time.Sleep(50 * time.Millisecond) {
		_, text, err := c.call(member, request, body)
		if err == nil {
			return text
		}
		hasEnded := slices.ContainsFunc(c.Daemons, func(d *testcluster.Daemon) bool { return !d.Running() })
		if hasEnded || time.Now().After(deadline) {
			c.t.Fatal(err)
		}
	}
}

// agreed returns the rows of a query, which must be equal at all members. Results are bounded, so it uses pages.
func (c *sqlCluster) agreed(text string) (rows [][]int64) {
	const pageRows = 5000
	for offset := 0; len(rows) == offset; offset += pageRows {
		query := fmt.Sprintf(`{"SQL": "%s LIMIT %d OFFSET %d"}`, text, pageRows, offset)
		at := func(member int) []byte { return c.await(member, "POST /query", query) }
		first, page := at(0), [][]int64{}
		if !bytes.Equal(at(1), first) || !bytes.Equal(at(2), first) || json.Unmarshal(first, &page) != nil {
			c.t.Fatalf("%s: the members have different rows, or no integers", query)
		}
		rows = append(rows, page...)
	}
	return rows
}

// edit runs a script on the file of a member that does not run.
func (c *sqlCluster) edit(member int, script string) {
	c.must(os.MkdirAll(c.path(member, "store"), 0o700))
	const program = "import sqlite3, sys; sqlite3.connect(sys.argv[1]).executescript(sys.stdin.read())"
	c.must(testcluster.Run(script, "python3", "-c", program, c.path(member, "store/ledger.db")))
}

// snapshots counts the state transfers that the members have begun to receive, in all their runs.
func (c *sqlCluster) snapshots() (n int) {
	for _, d := range c.Daemons {
		n += strings.Count(d.Output(), "a store begins to receive a snapshot")
	}
	return n
}

const sqlAccounts, sqlBalance = 8, int64(1<<59 + 1) // a float64 would round the balances

func sqlTransfer(id, from, to int, amount int64, memoBytes int) string {
	return fmt.Sprintf(`{"ID": "%d", "Transfer": {"From": %d, "To": %d, "Amount": %d, "Memo": %q}}`,
		id, from, to, amount, strings.Repeat("x", memoBytes))
}

// pay sends a transfer to any member, and reports whether it has got an answer. Each tenth one lacks the funds,
// so its memo fills the log, but not the stores.
func (c *sqlCluster) pay(n int) bool {
	amount, memoBytes, want := int64(n), 0, http.StatusOK
	if n%10 == 0 {
		amount, memoBytes, want = 1<<62, 20<<10, http.StatusUnprocessableEntity
	}
	from, to := 1+n%sqlAccounts, 1+(n+1+n%7)%sqlAccounts
	status, _, err := c.call(rand.N(3), "POST /do", sqlTransfer(n, from, to, amount, memoBytes))
	if status != want && status != 0 && status != http.StatusServiceUnavailable {
		c.t.Errorf("transfer %d has the status %d: %v", n, status, err)
	}
	if status == http.StatusOK {
		c.acknowledged.Store(int64(n), true)
	}
	return status == want
}

// payAndRead performs the next transfer, and then reads at any member. It sends a transfer with an odd number only
// once, so that the store cannot hide an operation that the library applies twice.
func (c *sqlCluster) payAndRead(ctx context.Context) {
	before, n := c.floor.Load(), int(c.sent.Add(1))
	for !c.pay(n) && n%2 == 0 && ctx.Err() == nil {
		time.Sleep(20 * time.Millisecond)
	}
	_, isDone := c.acknowledged.Load(int64(n))
	floor := c.floor.Load()
	_, text, err := c.call(rand.N(3), "POST /query", fmt.Sprintf(`{"SQL": "SELECT (SELECT max(n) FROM transfers), `+
		`(SELECT sum(balance) FROM accounts), count(*) FROM transfers WHERE n > %d AND request = '%d'"}`, before, n))
	if err != nil {
		return
	}
	var rows [1][3]int64
	err = json.Unmarshal(text, &rows)
	total, sum, own := rows[0][0], rows[0][1], rows[0][2]
	if err != nil || total < floor || sum != sqlAccounts*sqlBalance || (isDone && own != 1) {
		c.t.Errorf("after a read of %d transfers: %d transfers, the sum %d, and transfer %d %d times: %v",
			floor, total, sum, n, own, err)
	}
	for old := floor; total > old && !c.floor.CompareAndSwap(old, total); {
		old = c.floor.Load()
	}
}

// audit compares the members with each other and with the answers, and returns the faults.
func (c *sqlCluster) audit() (faults []string) {
	expect := func(isTrue bool, format string, n any) {
		if !isTrue {
			faults = append(faults, fmt.Sprintf(format, n))
		}
	}
	stored, moved := map[int64]bool{}, map[int64]int64{}
	for _, row := range c.agreed("SELECT request + 0, source, target, amount, unix_time FROM transfers ORDER BY n") {
		expect(!stored[row[0]], "transfer %d is repeated", row[0])
		stored[row[0]] = true
		moved[row[1]] -= row[3]
		moved[row[2]] += row[3]
	}
	for n := range c.acknowledged.Range {
		expect(stored[n.(int64)], "transfer %d is lost", n)
	}
	for _, row := range c.agreed("SELECT id, balance FROM accounts ORDER BY id") {
		expect(row[1] == sqlBalance+moved[row[0]], "account %d does not match its transfers", row[0])
	}
	retried := c.agreed("SELECT id + 0, retries FROM requests WHERE retries > 0 ORDER BY id")
	for _, row := range retried {
		expect(row[0]%2 == 0, "the library has repeated transfer %d", row[0])
	}
	c.t.Logf("%d snapshots; of %d transfers, %d are stored, and %d arrived more than once",
		c.snapshots(), c.sent.Load(), len(stored), len(retried))
	return faults
}

// TestSQLiteKills kills and wipes the members of the ledger under transfers. No transfer is lost or repeated, the sum
// is constant, and no read is stale. The log is small, so that it is trimmed all the time.
func TestSQLiteKills(t *testing.T) {
	t.Parallel()
	c := newSQLCluster(t, 256<<10)
	c.startAndWait()
	for n := 1; n <= sqlAccounts; n++ {
		c.await(0, "POST /do", fmt.Sprintf(`{"ID": "a%d", "Open": {"Number": %[1]d, "Balance": %d}}`, n, sqlBalance))
	}
	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	for range 8 {
		writers.Go(func() {
			for ctx.Err() == nil {
				c.payAndRead(ctx)
				time.Sleep(rand.N(80 * time.Millisecond))
			}
		})
	}
	kinds := []struct {
		killed int
		wiped  string // at the first killed member
	}{{1, ""}, {2, ""}, {3, ""}, {1, "store"}, {1, "."}, {3, "store"}, {3, "."}}
	for i := 0; i < number(t, "EVENSONG_E2E_CYCLES", len(kinds)) && !t.Failed(); i++ {
		time.Sleep(rand.N(time.Second))
		kind, order := kinds[i%len(kinds)], rand.Perm(3)
		t.Logf("fault %d: killing %v, wiping %q", i+1, order[:kind.killed], kind.wiped)
		c.kill(order[:kind.killed]...)
		if kind.wiped != "" {
			c.must(os.RemoveAll(c.path(order[0], kind.wiped)))
		}
		time.Sleep(rand.N(time.Second / 2))
		c.startAndWait()
	}
	stop()
	writers.Wait()
	// The audit must also notice a planted bug: the stores forget their IDs before a client repeats this transfer.
	last := sqlTransfer(-2, 1, 2, 1, 0)
	c.await(0, "POST /do", last)
	if faults := c.audit(); len(faults) > 0 || c.floor.Load() == 0 {
		t.Fatalf("the reads have seen %d transfers; the faults are %q", c.floor.Load(), faults)
	}
	c.kill(0, 1, 2)
	for i := range c.Daemons {
		c.edit(i, "DELETE FROM requests")
	}
	c.start()
	c.await(0, "POST /do", last)
	if faults := c.audit(); !slices.Equal(faults, []string{"transfer -2 is repeated"}) {
		t.Errorf("with the planted bug, the faults are %q", faults)
	}
}

// TestSQLiteLarge adopts a database, writes to it, and kills all members. Their memory does not grow with the database,
// and their restart needs no transfer.
func TestSQLiteLarge(t *testing.T) {
	t.Parallel()
	const rowBytes, callers, memoryBar, restartBar = 16 << 10, 16, 256 << 20, 5 * time.Second
	c := newSQLCluster(t, 0)
	rows := number(t, "EVENSONG_E2E_STORE_MB", 16) * (1 << 20 / rowBytes)
	writes := min(rows/2, 500<<20/rowBytes)
	checkPeaks := func(phase string) {
		for _, d := range c.Daemons {
			status, err := d.Status()
			c.must(err)
			t.Logf("%s: %s has a peak RSS of %d MiB", phase, d.Name, status["VmHWM"]>>20)
			if status["VmHWM"] > memoryBar {
				t.Errorf("the bar is %d MiB", memoryBar>>20)
			}
		}
	}
	c.edit(0, fmt.Sprintf(`PRAGMA journal_mode = OFF;
		CREATE TABLE accounts (id INTEGER PRIMARY KEY CHECK (id > 0), owner TEXT NOT NULL,
			balance INT NOT NULL CHECK (balance >= 0)) STRICT;
		WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r LIMIT %d)
		INSERT INTO accounts SELECT n, hex(zeroblob(%d)), 1 FROM r`, rows+1, rowBytes/2))
	c.start()
	c.await(0, "POST /adopt/a", "")
	c.startAndWait()

	var work sync.WaitGroup
	for caller := range callers {
		work.Go(func() {
			for i := caller; i < writes && !t.Failed(); i += callers {
				_, _, err := c.call(i%3, "POST /do", sqlTransfer(i, 2+i*7919%rows, 1, 1, rowBytes))
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	work.Wait()
	checkPeaks("after the transfers and writes")
	c.kill(0, 1, 2)
	before := c.snapshots()
	c.startAndWait()
	checkPeaks("after the restart")
	c.kill(0, 1, 2) // an ended process reports its CPU time
	var used time.Duration
	for _, d := range c.Daemons {
		used += d.Cmd.ProcessState.UserTime() + d.Cmd.ProcessState.SystemTime()
	}
	t.Logf("the restart takes %v of CPU time in all, and %d transfers", used, c.snapshots()-before)
	if used > restartBar || c.snapshots() > before {
		t.Errorf("the bar is %v and no transfer", restartBar)
	}
	c.startAndWait()
	if got := c.agreed("SELECT balance - 1 FROM accounts WHERE id = 1")[0][0]; got != int64(writes) {
		t.Errorf("the stores have %d writes, want %d", got, writes)
	}
}
