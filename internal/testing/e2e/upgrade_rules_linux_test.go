// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bufio"
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"evensong/internal/testing/testwait"
)

// A site of the previous release has programs and etcd's clients on other hosts. It adds the manual's rules by a
// reload, and then upgrades. These clients keep their data throughout, and the reload ends a watch of etcd only
// with the status after which etcd's libraries resume it.
func TestRulesBeforeUpgrade(t *testing.T) {
	cables(t)
	const daemons = 3
	const ( // further hosts
		program = daemons + iota
		etcdClient
		stranger
	)
	old := previous(t)
	c := makeCluster(t, stranger+1, true)
	c.daemons = c.daemons[:daemons]
	conf, hosts := "EtcdListen = :2379\n"+unicast(c.daemons), ""
	for _, d := range c.daemons {
		hosts += d.addr() + ","
	}
	c.configured(conf)
	for _, d := range c.daemons {
		d.bin = old
		d.start()
	}
	callEtcd := func(host int, d *daemon, path, body string) (*http.Response, error) {
		return c.net.web(host, time.Minute).Post("http://"+d.addr()+":2379/v3/"+path, "application/json",
			strings.NewReader(body))
	}
	putEtcd := func(host int, d *daemon, key string) int {
		response, err := callEtcd(host, d, "kv/put", `{"key":"`+key+`","value":"Yg=="}`)
		if err != nil {
			return 0
		}
		defer response.Body.Close()
		return response.StatusCode
	}
	put := func(host int, d *daemon) string {
		line := c.net.In(host, old, "kv", "put", "-s", d.addr(), "m/k", "1")
		if out, err := exec.Command(line[0], line[1:]...).CombinedOutput(); err != nil {
			return fmt.Sprint(err, ": ", string(out))
		}
		return "done"
	}
	want := func(when, ofStranger string, etcdOfStranger int) {
		for i, d := range c.daemons {
			testwait.Until(t, func() bool {
				return strings.Contains(put(stranger, d), ofStranger) && putEtcd(stranger, d, "YQ==") == etcdOfStranger
			}, when, ": the stranger at ", d.name)
			testwait.Until(t, func() bool {
				return put(program, d) == "done" && put((i+1)%daemons, d) == "done" &&
					putEtcd(etcdClient, d, "YQ==") == http.StatusOK
			}, when, ": the site's clients at ", d.name)
		}
	}
	want("without rules", "done", http.StatusOK)

	watch, err := callEtcd(etcdClient, c.daemons[0], "watch", `{"create_request":{"key":"dw=="}}`)
	if err != nil {
		t.Fatal(err)
	}
	defer watch.Body.Close()
	events := bufio.NewScanner(watch.Body)
	if !events.Scan() || !strings.Contains(events.Text(), `"created":true`) {
		t.Fatalf("the watch begins with %q, %v", events.Text(), events.Err())
	}
	c.configured(conf + "AccessRules {\n" +
		"allow read,change space=etcd from=" + c.net.addr(etcdClient) + "\n" +
		"allow read,change from=local,unix," + hosts + c.net.addr(program) + "\n}\n")
	for _, d := range c.daemons {
		d.signal(syscall.SIGHUP)
	}
	want("after the reload", "rule", http.StatusForbidden)
	if !events.Scan() || !strings.Contains(events.Text(), `"http_code":503`) {
		t.Errorf("after the reload, the watch gets %q, %v", events.Text(), events.Err())
	}

	for _, d := range c.daemons {
		d.stop()
		d.bin = ""
		d.start()
		want("after the upgrade of "+d.name, "rule", http.StatusForbidden)
	}
}
