// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/client"
	"evensong/internal/testing/testcert"
)

// dialPort connects a client to the TCP port that clients share with the daemons.
func (d *daemon) dialPort() (*client.Conn, error) {
	return client.Dial(d.c.t.Context(), "evensong://"+d.addr()+":4803", client.WithDialFunc(d.c.net.dialer(d.i)))
}

// A daemon returns to a ring in which one daemon has a full table of clients, and the other one drains.
func TestTCPPortWithoutRoomForClients(t *testing.T) {
	t.Parallel()
	c := newTCPCluster(t, 3)
	full, draining := c.daemons[0], c.daemons[1]
	returning := c.daemons[2]
	full.args = append(full.args, "--max-clients", "2")
	c.started()
	last, err := full.dialPort()
	c.net.check(err)
	defer last.Close()
	if out := draining.tool("drain", "--no-wait", "--deadline", "10m"); !strings.Contains(out, "no new clients") {
		t.Fatal(out)
	}
	wantRefusals := func() {
		t.Helper()
		for _, d := range []*daemon{full, draining} {
			conn, err := d.dialPort()
			if err == nil {
				conn.Close()
				t.Fatalf("%s admits a further client", d.name)
			}
		}
	}
	wantRefusals()
	returning.kill()
	c.awaitWithout(returning)
	c.restart(returning)
	wantRefusals()
	c.judge(20 * time.Second)
}

// An expired certificate keeps a daemon out, and both sides log why. With renewed files, it joins without a restart.
func TestTCPExpiredCertificate(t *testing.T) {
	t.Parallel()
	c := newTCPCluster(t, 3)
	c.started()
	other, late := c.daemons[0], c.daemons[2]
	late.stop()
	c.awaitWithout(late)
	late.certify(c.authority, time.Now().Add(-time.Minute))
	began := time.Now()
	late.start()
	c.until("both sides name the certificate", func() bool {
		return other.said("certificate has expired") && late.said("the certificate expired on") &&
			late.said("the other daemon refuses this daemon's certificate")
	})
	c.until(late.name+" has a ring of its own", func() bool { n, _ := late.installed(began); return n > 0 })
	time.Sleep(time.Second)
	for _, l := range logLines(late.log()) {
		if l.Msg == "membership changed" && l.Members != late.name {
			t.Errorf("with an expired certificate, %s has the members %s", late.name, l.Members)
		}
	}
	late.certify(c.authority, time.Now().Add(900*time.Hour))
	c.judge(20 * time.Second)
}

// New files replace the authority in three steps, without a view change. Afterwards, the old one admits no daemon.
func TestTCPNewAuthority(t *testing.T) {
	const renewed = "TLS: the daemon uses the renewed files"
	c := newTCPCluster(t, 3)
	next, expiry := testcert.New(t), time.Now().Add(900*time.Hour)
	c.started()
	k := c.startContest(20*time.Millisecond, c.daemons...)
	began := time.Now()
	for _, step := range []func(*daemon){
		func(d *daemon) { d.replaceFile(".ca", slices.Concat(c.authority.PEM, next.PEM)) },
		func(d *daemon) { d.certify(next, expiry) },
		func(d *daemon) { d.replaceFile(".ca", next.PEM) },
	} {
		before := c.daemons[0].says(renewed)
		for _, d := range c.daemons {
			step(d)
		}
		for _, d := range c.daemons {
			c.until(d.name+" uses the new files", func() bool { return d.says(renewed) > before })
		}
		k.awaitWrites()
	}
	k.finish()
	c.wantViewChanges(began, 0)

	d := c.daemons[2]
	d.stop()
	d.certify(c.authority, expiry)
	d.start()
	c.until("the refusal of the old authority", func() bool { return c.daemons[0].said("unknown authority") })
	d.certify(next, expiry)
	c.judge(20 * time.Second)
}
