// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"evensong/internal/testing/testrelease"
)

// firewall admits only UDP between daemons. install.md also opens TCP, for disk machines and remote clients.
const firewall = `nft 'add table inet f; add chain inet f in { type filter hook input priority 0; policy drop; }
	add rule inet f in iif lo accept; add rule inet f in udp dport 4803 accept'`

const (
	newVersion = "99.0.0"
	complete   = `evensong status | tr -s " \n" " " | grep "complete at alpha beta gamma" | grep -v "not complete"`
)

// TestDebian installs the packages of the commit that is checked out on fresh Debian hosts, as the manual says.
func TestDebian(t *testing.T) {
	manual(t) // each go test notices a change of the page
	if os.Getenv("EVENSONG_DEBIAN") == "" {
		t.Skip("set EVENSONG_DEBIAN=1; it needs root, mmdebstrap, systemd-container, iproute2 and a Debian mirror")
	}
	dir := t.TempDir()
	base, packages := filepath.Join(dir, "base"), filepath.Join(dir, "packages")
	shell(t, `mmdebstrap --variant=minbase --include=systemd-sysv,nftables bookworm "$1"`, base)
	const old = "0.8.0"
	shell(t, `git clone -q .. "$1"; cd "$1"; git checkout -q $3; go run ./release -only linux/amd64 -version $4 -o "$2"`,
		filepath.Join(dir, old), filepath.Join(packages, old), testrelease.Previous, old)
	if err := release(filepath.Join(packages, "new"), "linux/amd64", newVersion); err != nil {
		t.Fatal(err)
	}
	three := func(t *testing.T, which string) []*host {
		hosts := boot(t, base, packages, "alpha", "beta", "gamma")
		for _, h := range hosts {
			h.run(firewall)
			h.install(which)
		}
		return hosts
	}

	t.Run("without data", func(t *testing.T) {
		hosts := three(t, "new")
		connect(t, hosts)
		use(t, hosts)
	})
	for _, c := range []struct {
		name, first string
		order       []int // in which the operator changes the hosts
	}{{"with data", "new", []int{0, 2, 1}}, {"with data of the old package", old, []int{1, 0, 2}}} {
		t.Run(c.name, func(t *testing.T) {
			hosts := three(t, c.first)
			hosts[1].run(`evensong kv put notes/first early`)
			for _, h := range hosts {
				h.install("new")
			}
			connect(t, []*host{hosts[c.order[0]], hosts[c.order[1]], hosts[c.order[2]]})
			const choose = `evensong data recover --from beta --yes`
			hosts[0].await(`evensong kv put notes/second late 2>&1 | grep -F '` + choose + `'`)
			hosts[0].run(choose)
			use(t, hosts)
			hosts[2].expect(`evensong kv get notes/first`, "early")
		})
	}
	t.Run("upgrade and back", func(t *testing.T) {
		hosts := three(t, old)
		connect(t, hosts)
		use(t, hosts)
		for _, which := range []string{"new", old, "new"} {
			hosts[0].run(`evensong kv put notes/before ` + which)
			for _, h := range hosts {
				h.run(`evensong drain --deadline 1m`)
				h.install(which)
				h.await(complete)
				h.expect(`evensong kv get notes/before`, which)
			}
		}
		use(t, hosts)
		hosts[0].expect(`evensong status`, "version v"+newVersion)
		hosts[0].expect(`apt purge -y evensong; test ! -e /etc/evensong/evensong.conf`, "stays in /var/lib/evensong")
	})
	t.Run("service", func(t *testing.T) {
		h := boot(t, base, packages, "alpha")[0]
		h.install("new")
		h.run(`evensong kv put notes/first early`)
		const listens = `grep -i ':094B 0*:0000 0A' /proc/net/tcp*` // at port 2379
		h.run(`! ` + listens)
		h.run(commands(t, "install.md", "## Enable etcd's API", 1)[0])
		h.await(`journalctl -u evensong | grep "etcd's clients is ready"`)
		h.expect(listens, "0100007F:094B")
		h.run(`test ! -e /bin/kill; systemctl reload evensong`)
		h.await(`journalctl -u evensong | grep 'configuration reloaded'`)
		for _, signal := range []string{"SEGV", "KILL", "STOP"} { // a crash, the end of memory, a hang
			began, pid := time.Now(), h.run(`systemctl show --value -p MainPID evensong`)
			h.run(`kill -` + signal + ` ` + pid)
			h.await(`test ! -e /proc/` + pid + `; systemctl is-active evensong; evensong kv get notes/first`)
			t.Logf("back %v after SIG%s", time.Since(began).Round(100*time.Millisecond), signal)
		}
		h.run(`cd /etc/evensong; evensong config key key; echo "ClusterKeyFile = $PWD/key" >>evensong.conf
			! systemctl restart evensong`) // only root can read the key
		h.expect(`! evensong config check`, "the user evensong cannot read this file")
		h.expect(`sleep 3; systemctl show -p SubState evensong; systemctl show -p NRestarts evensong`, "=failed\nNRestarts=0")
		h.run(h.run(`journalctl -u evensong | grep -o -m 1 'chown .* chmod 640 /etc/evensong/key'`))
		h.run(`systemctl restart evensong`)

		h.expect(`apt purge -y evensong`, "stays in /var/lib/evensong")
		h.install("new")
		h.expect(`evensong kv get notes/first`, "early")
		h.expect(`apt install -y /mnt/new/libevensong_*.deb >/dev/null; ldconfig -p`, soname)
		h.expect(`dpkg-query --control-show libevensong shlibs`, "libevensong 1 libevensong (>= "+newVersion+")")
	})
}

// install installs the package of a release or the new one, and waits until its daemon serves data.
func (h *host) install(which string) {
	h.t.Helper()
	h.run(`cd /mnt/` + which + `; apt install -y --allow-downgrades ./evensong_*_amd64.deb`)
	h.await(`evensong status | grep 'accepts updates'`)
}

// manual returns the commands of install.md for three hosts.
func manual(t *testing.T) (makeKey, configure, try string) {
	blocks := commands(t, "install.md", "## From one host to three", 4) // the last one is for other hosts
	return blocks[0], blocks[1], blocks[2]
}

func connect(t *testing.T, hosts []*host) {
	makeKey, configure, _ := manual(t)
	hosts[0].run(makeKey)
	for _, h := range hosts[1:] {
		shell(t, `cp "$1/$3" "$2/$3"`, hosts[0].root, h.root, "etc/evensong/cluster.key")
	}
	for i, h := range hosts {
		if i > 0 {
			time.Sleep(8 * time.Second) // an operator is slower than a daemon that looks for its peers
		}
		h.run(configure)
	}
}

// use checks that the hosts share a map and a lock.
func use(t *testing.T, hosts []*host) {
	for _, h := range hosts {
		h.await(complete)
	}
	_, _, try := manual(t)
	for i, h := range hosts {
		h.expect(try, "hello")
		h.run(`evensong kv put notes/host ` + h.name)
		hosts[(i+1)%len(hosts)].expect(`evensong kv get notes/host`, h.name)
	}
	hosts[0].run(`rm -f /run/held; systemd-run -G -u holder evensong lock report -- sh -c 'touch /run/held; sleep 100'`)
	hosts[0].await(`test -e /run/held`)
	hosts[1].expect(`evensong lock --wait 1s report -- true || echo status $?`, "status 7")
	hosts[0].run(`systemctl stop holder`)
	hosts[1].run(`evensong lock report -- true`)
}
