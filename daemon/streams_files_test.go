// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"fmt"
	"testing"

	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testport"
)

// TestBadRenewalIsRefused: open streams would hide a certificate that the others refuse, until one of them restarts.
func TestBadRenewalIsRefused(t *testing.T) {
	dir, authority := t.TempDir(), testcert.New(t)
	cert, key := authority.Sign(nil).Files(t, dir, "peer")
	at := testport.Addr(t)
	text := fmt.Sprintf("Spread_Segment unicast:%d { a 127.0.0.1 }\nTransport = tcp\nRuntimeDir = %q\n"+
		"PeerCA = %q\nPeerCertificate = %q\nPeerKey = %q\nPeerName = localhost\n", at.Port(), dir, authority.File(dir), cert, key)
	cfg, err := Load(write(t, text))
	if err != nil {
		t.Fatal(err)
	}
	var log lockedLog
	cfg.Name, cfg.Logger = "a", log.logger()
	cfg.Unix = []string{}
	d := startWithDefaultTimers(t.Context(), t, cfg)
	testcert.New(t).Sign(nil).Files(t, dir, "peer")
	log.await(t, "keeps the old certificates")
	if found := d.host.Port().Probe(t.Context(), at); found.Announced != at { // the answer follows the handshake of TLS
		t.Fatalf("the probe has found %+v", found)
	}
	authority.Sign(nil).Files(t, dir, "peer")
	log.await(t, "uses the renewed files")
}

// TestDaemonOnUDPNamesTheCause: its log must not only blame a client.
func TestDaemonOnUDPNamesTheCause(t *testing.T) {
	onBothLoops(t, func(t *testing.T, start func(Config) *Daemon) {
		var log lockedLog
		cfgs := members(t, 2, func(c *Config) { c.Voters = nil })
		cfgs[0].Logger, cfgs[1].Transport = log.logger(), "tcp"
		start(cfgs[0])
		start(cfgs[1])
		log.await(t, "another daemon dials this one over TCP")
	})
}
