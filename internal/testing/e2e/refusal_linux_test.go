// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testrelease"
)

// An operator skips 0.8.0, and upgrades one of three daemons. The old quorum keeps committing. The new daemon names
// the others in each interface, is not ready, refuses a recovery, and leaves its data to the old release.
func TestTooOld(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		commit string
		args   []string
	}{
		"0.1.0":        {commit: testrelease.WithData},
		"0.7.0":        {commit: testrelease.WithTCP},
		"0.7.0 on TCP": {testrelease.WithTCP, []string{"--transport", "tcp"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			old, k := released(t, x.commit), newKeepers(t, 3)
			key := newKey(t)
			for _, d := range k.daemons {
				d.args = append([]string{"--cluster-key-file", key}, x.args...)
			}
			besideTooOld(k.operate(old), old)
		})
	}
}

func besideTooOld(o *operator, old string) {
	a := o.daemons[0]
	b := o.daemons[1]
	c := o.daemons[2]
	visits := 0
	visit := func(d *daemon) {
		o.bin = old
		o.until(d, "", "kv add visits")
		visits++
		o.until(d, strconv.Itoa(visits), "kv get visits")
		o.bin = setup.binary
	}
	visit(c)
	c.stop()
	visit(a)
	began := time.Now()
	c.bin = ""
	c.start()

	const cause = "before 0.8.0"
	o.until(c, cause+": d1, d2", "status --check-commits")
	for line, fails := range map[string]bool{
		"status": false, "members": false, "explain": false, "status --check": true, "doctor": true,
		"data recover": true, "data recover --from d3 --yes": true, "data recover --empty --yes": true,
		"kv put --timeout 1s notes/new lost": true,
	} {
		out, err := o.run(c, line)
		if !strings.Contains(out, cause) || !strings.Contains(out, "d2") || (fails && err == nil) {
			o.t.Errorf("%s: %v: %s", line, err, out)
		}
		if strings.Contains(out, "firewall") || strings.Contains(out, "start d") {
			o.t.Errorf("%s has wrong advice: %s", line, out)
		}
		visit(b)
	}
	o.until(c, "not ready", "status")
	if !c.said(cause) {
		o.t.Error("the log does not name the cause")
	}
	if n, _ := a.installed(began); n != 0 {
		o.t.Errorf("the new daemon has caused %d membership changes at the old ones", n)
	}
	refusedAtNewcomer(o, c, cause)

	c.stop()
	c.bin = old
	c.start()
	o.whole()
	a.stop() // so the quorum needs the data of c
	visit(c)
	o.wantNoDamage(c)

	// An empty new daemon that joins by address begins no data of its own.
	a.wipe()
	a.bin, a.env = "", []string{"EVENSONG_JOIN=true"}
	a.start()
	o.until(a, cause, "data bootstrap --force")
}

// refusedAtNewcomer lets a daemon join the new one on its host. The old daemons do not know the newcomer.
func refusedAtNewcomer(o *operator, at *daemon, cause string) {
	f := &daemon{c: at.c, i: at.i, name: "f", port: testport.Reserve(o.t)}
	args, _ := testcluster.Serve(setup.binary, f.name, f.path(""))
	own := net.JoinHostPort(f.addr(), strconv.Itoa(f.port))
	args = append(args, "--join", "true", "--bind", own, "--listen", own,
		"--peer", net.JoinHostPort(at.addr(), strconv.Itoa(at.port)))
	args = append(args, at.args...)
	if at.c.net != nil {
		args = at.c.net.In(at.i, args...)
	}
	defer testcluster.Launch(o.t, testcluster.Command(args)).Kill()
	o.until(f, at.name+" f", "status")
	o.until(f, cause, "data recover --from "+at.name+" --yes")
}
