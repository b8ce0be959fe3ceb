// SPDX-License-Identifier: Apache-2.0

package test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"

	core "k8s.io/api/core/v1"
)

const etcdVariable = "EVENSONG_ETCD_LISTEN"

func wantNoEtcd(t *testing.T, c *container) {
	t.Helper()
	_, err := net.DialTimeout("tcp", c.addr+":2379", patience)
	if !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("the port for etcd's clients is not closed: %v", err)
	}
}

// wantEtcd checks that the containers share etcd's keys, and announce their own addresses.
func wantEtcd(t *testing.T, all []*container) {
	t.Helper()
	web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: patience}
	post := func(c *container, path, body, want string) {
		t.Helper()
		until(t, func() error {
			answer, err := web.Post("http://"+c.addr+":2379/v3/"+path, "application/json", strings.NewReader(body))
			if err != nil {
				return err
			}
			defer answer.Body.Close()
			got, err := io.ReadAll(answer.Body)
			if !strings.Contains(string(got), want) {
				return errors.Join(fmt.Errorf("%s answers %s, want %s in it", path, got, want), err)
			}
			return nil
		})
	}
	post(all[0], "kv/put", `{"key":"aw==","value":"dg=="}`, "revision")
	for _, c := range all {
		post(c, "kv/range", `{"key":"aw=="}`, "dg==")
		post(all[0], "cluster/member/list", "{}", "http://"+c.addr+":2379")
	}
}

func TestEtcdPortInPods(t *testing.T) {
	t.Parallel()
	k := newCluster(t, "#- {name: "+etcdVariable, "- {name: "+etcdVariable)
	reachesPort := func(p core.ServicePort) bool { return p.Port == 2379 && k.port(p.TargetPort).ContainerPort == 2379 }
	if !slices.ContainsFunc(k.clients.Spec.Ports, reachesPort) {
		t.Error("the Service does not lead to the port")
	}
	k.startAll()
	wantEtcd(t, k.pods)
}
