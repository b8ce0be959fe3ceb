// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"

	"evensong/client"
	"evensong/internal/server/seal"
	"evensong/internal/server/setup"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testtext"
	"evensong/internal/testing/testwait"
)

// Some secrets of clusters.
var secretA, secretB = strings.Repeat("a1", 31) + "00", strings.Repeat("b2", 31) + "00"

// keyID is the ID of a secret's key.
func keyID(t *testing.T, secret string) string {
	t.Helper()
	s, err := seal.ParseSecret(secret)
	if err != nil {
		t.Fatal(err)
	}
	k, err := seal.NewKey(s)
	if err != nil {
		t.Fatal(err)
	}
	return k.String()
}

// keyLine is the directive for a file with these secrets.
func keyLine(t *testing.T, secrets ...string) string {
	return "ClusterKeyFile = \"" + file(t, strings.Join(secrets, "\n")+"\n") + "\"\n"
}

// exchange has a client at each daemon send messages to a group and checks that all get all of them in one order.
func exchange(t *testing.T, cs []*client.Conn, round string) {
	t.Helper()
	const each = 30
	for i := range each {
		for k, c := range cs {
			text := fmt.Sprintf("%s %d of %d ", round, i, k)
			if i%10 == 9 {
				text += strings.Repeat("long ", 4000)
			}
			if err := c.Multicast(t.Context(), client.Agreed, int16(i), []byte(text), "g"); err != nil {
				t.Fatal(err)
			}
		}
	}
	var first []string
	for k, c := range cs {
		var got []string
		for len(got) < each*len(cs) {
			switch ev := next[client.Event](t, c).(type) {
			case *client.Message:
				got = append(got, string(ev.Data))
			case *client.View:
				if ev.Cause == client.CausedByNetwork {
					t.Errorf("%s: the configuration changed", round)
				}
			}
		}
		if k == 0 {
			first = got
		} else if !slices.Equal(got, first) {
			t.Errorf("%s: clients got different orders", round)
		}
	}
}

// Three daemons with a key change it in three steps, while their clients continue without an interruption. An invalid
// file changes nothing.
func TestSealedCluster(t *testing.T) {
	t.Parallel()
	addrs := []netip.AddrPort{testport.Addr(t), testport.Addr(t), testport.Addr(t)}
	text := "TokenTimeout = 5000\n" // a test machine may be busy
	names := []string{"a", "b", "c"}
	for i, n := range names {
		text = segment(n, addrs[i]) + text
	}
	keys := file(t, "# the cluster's key\n"+secretA+"\n")
	text += "ClusterKeyFile = \"" + keys + "\"\n"
	ds := startRing(t, text, "c", "b", "a")
	var cs []*client.Conn
	for i, d := range ds {
		c := d.connect("", client.WithName(fmt.Sprintf("c%d", i)))
		if err := c.Join(t.Context(), "g"); err != nil {
			t.Fatal(err)
		}
		cs = append(cs, c)
	}
	for _, c := range cs {
		for members := 0; members != len(cs); {
			members = len(next[*client.View](t, c).Members)
		}
	}
	before := installs(ds...)
	exchange(t, cs, "at first")
	for _, step := range []struct{ file, says string }{
		{secretA + "\n" + secretB + "\n", "encrypts with " + keyID(t, secretA) + ", also decrypts with " + keyID(t, secretB)},
		{secretB + "\n" + secretA + "\n", "encrypts with " + keyID(t, secretB) + ", also decrypts with " + keyID(t, secretA)},
		{secretB + "\n", "encrypts with " + keyID(t, secretB)},
	} {
		testtext.WriteFile(t, keys, step.file)
		for _, d := range ds {
			r, err := d.host.Reload(t.Context())
			if err != nil || len(r.Changed) != 1 || len(r.Restart) != 0 || r.Changed[0] != "cluster key: the daemon now "+step.says {
				t.Fatalf("%s: %+v, %v", step.says, r, err)
			}
			exchange(t, cs, step.says)
		}
	}
	for what, bad := range map[string]string{"nothing": "# nothing\n", "no key": "secret\n", "a key twice": secretB + "\n" + secretB + "\n"} {
		testtext.WriteFile(t, keys, bad)
		for _, d := range ds {
			if r, err := d.host.Reload(t.Context()); !errors.Is(err, setup.ErrReload) || !strings.Contains(err.Error(), keys) || strings.Contains(err.Error(), secretB) {
				t.Errorf("%s: %+v, %v", what, r, err)
			}
		}
	}
	testtext.WriteFile(t, keys, secretB+"\n")
	if runtime.GOOS != "windows" {
		os.Chmod(keys, 0o644) // 0640 is safe if root owns the file
		if _, err := ds[0].host.Reload(t.Context()); !errors.Is(err, setup.ErrReload) || !strings.Contains(err.Error(), "other users can read") {
			t.Errorf("a file that others can read: %v", err)
		}
		os.Chmod(keys, 0o600)
	}
	exchange(t, cs, "after what was refused")
	if n := installs(ds...) - before; n != 0 {
		t.Errorf("%d configurations were installed meanwhile", n)
	}
	for _, d := range ds {
		if ignored := d.host.Stats().Sealing.Ignored(); ignored["forged"]+ignored["key"]+ignored["unsealed"]+ignored["silent"] > 0 {
			t.Errorf("ignored: %v", ignored)
		}
		if s := d.log.String(); strings.Contains(s, secretA) || strings.Contains(s, secretB) {
			t.Error("a secret is in the log")
		}
	}
	st, err := ds[0].operator.Status(t.Context())
	if err != nil || !slices.Equal(st.Host.ClusterKeys, []string{keyID(t, secretB)}) {
		t.Errorf("the status has keys %v, %v", st.Host.ClusterKeys, err)
	}
	// A change between a key and no key needs a restart.
	ds[0].write(strings.ReplaceAll(text, "ClusterKeyFile", "# "))
	if r, err := ds[0].host.Reload(t.Context()); err != nil || len(r.Changed) != 0 || len(r.Restart) != 1 || !strings.Contains(r.Restart[0], "ClusterKeyFile") {
		t.Errorf("no key any more: %+v, %v", r, err)
	}
	exchange(t, cs, "at last")
}

// steady has timers for a ring that holds on a busy machine, and often looks for missing daemons.
// It does not suit tests that count configurations during a change: a pause of a few probes can add one.
const steady = "TokenTimeout = 5000\nLookupTimeout = 80\n"

// Daemons with different keys, or of which only one has a key, are never one ring, and each says why and what to do.
func TestKeysThatDiffer(t *testing.T) {
	for _, x := range []struct{ name, a, b, saysA, saysB string }{
		{"two keys", keyLine(t, secretA), keyLine(t, secretB), "ignoring datagrams encrypted with a different cluster key", "ignoring datagrams encrypted with a different cluster key"},
		{"one key", keyLine(t, secretA), "", "ignoring unencrypted datagrams", "ignoring encrypted datagrams, because this daemon has no cluster key"},
	} {
		t.Run(x.name, func(t *testing.T) {
			addrA, addrB := testport.Addr(t), testport.Addr(t)
			text := segment("a", addrA) + segment("b", addrB) + steady
			a, b := startFiled(t, "a", text+x.a), startFiled(t, "b", text+x.b)
			said := func(f *filed, what, peer string) bool {
				return slices.ContainsFunc(strings.Split(f.log.String(), "\n"), func(line string) bool {
					return strings.Contains(line, `msg="`+what) && strings.Contains(line, "peer="+peer)
				})
			}
			testwait.Until(t, func() bool { return said(a, x.saysA, addrB.String()) && said(b, x.saysB, addrA.String()) }, "lines in the logs\n", a.log, b.log)
			a.until("a")
			b.until("b")
			before := [2]uint64{ignored(a), ignored(b)}
			testwait.Until(t, func() bool { return ignored(a) > before[0]+5 && ignored(b) > before[1]+5 }, "more attempts to form a ring")
			if m, n := a.members(), b.members(); m != "a" || n != "b" {
				t.Errorf("a has %q, b has %q", m, n)
			}
			if n := strings.Count(a.log.String(), x.saysA); n != 1 {
				t.Errorf("it is said %d times\n%s", n, a.log)
			}
		})
	}
}

// ignored returns how many datagrams a daemon has ignored.
func ignored(f *filed) (n uint64) {
	for _, k := range f.host.Stats().Sealing.Ignored() {
		n += k
	}
	return n
}

// An outsider who reads all traffic and sends arbitrary datagrams learns nothing, and changes nothing. Recorded
// datagrams only cause a hello. A daemon that has not been asked by its own cluster does not answer invented datagrams.
func TestOutsider(t *testing.T) {
	outside, err := net.ListenUDP("udp4", net.UDPAddrFromAddrPort(testport.Addr(t)))
	if err != nil {
		t.Fatal(err)
	}
	defer outside.Close()
	here := outside.LocalAddr().(*net.UDPAddr).AddrPort()
	addrA, addrB := testport.Addr(t), testport.Addr(t)
	// The third daemon of the file is where the outsider listens.
	text := segment("alpha-bravo", addrA) + segment("b", addrB) + segment("c", here) + steady + keyLine(t, secretA)
	a := startFiled(t, "alpha-bravo", text)
	a.until("alpha-bravo")
	buf := make([]byte, 1<<16)
	var heard [][]byte
	_ = outside.SetReadDeadline(testwait.Deadline())
	for len(heard) < 5 {
		n, err := outside.Read(buf)
		if err != nil {
			t.Fatal(err)
		}
		d := slices.Clone(buf[:n])
		if !seal.IsSealed(d) || bytes.Contains(d, []byte("alpha")) {
			t.Fatalf("a readable datagram: %q", d)
		}
		heard = append(heard, d)
	}
	b := startFiled(t, "b", text) // starts after that was sent
	a.until("alpha-bravo b")
	b.until("alpha-bravo b")
	before := installs(a, b)
	for range 20 {
		last := ignored(b)
		for _, d := range heard {
			for _, to := range []netip.AddrPort{addrA, addrB} {
				changed := slices.Clone(d)
				changed[25]++ // the counter: to one that was not taken yet
				for _, x := range [][]byte{d, changed, d[:10], []byte("EV\x01\x01 nonsense")} {
					if _, err := outside.WriteToUDPAddrPort(x, to); err != nil {
						t.Fatal(err)
					}
				}
			}
		}
		testwait.Until(t, func() bool { return ignored(b) > last }, "some of them arrive")
	}
	testwait.Until(t, func() bool {
		m := b.host.Stats().Sealing.Ignored()
		return m["forged"] >= 10 && m["format"] >= 10 && m["unsealed"] >= 10 && m["replayed"] >= 10
	}, "ignored datagrams of each kind")
	if m, n := a.members(), b.members(); m != "alpha-bravo b" || n != m || installs(a, b) != before {
		t.Errorf("%q and %q are left, and %d configurations were installed", m, n, installs(a, b)-before)
	}
	for _, want := range []string{"ignoring datagrams that the cluster key cannot decrypt", "ignoring unencrypted datagrams"} {
		b.awaitLog(want)
		if s := b.log.String(); strings.Count(s, want) != 1 || !strings.Contains(s, "peer="+here.String()) {
			t.Errorf("%q stands in the log %d times\n%s", want, strings.Count(s, want), s)
		}
	}
}
