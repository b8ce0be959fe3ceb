// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
)

// etcdAddr is the address of the daemon's port for etcd's clients, in a cluster on the loopback interface.
func (d *daemon) etcdAddr() string { return fmt.Sprint(d.addr(), ":", d.port+2) }

// etcdAnswer has the fields of etcd's answers that the tests read.
type etcdAnswer struct {
	Header struct {
		Revision int64 `json:",string"`
	}
	ID  int64 `json:",string"` // of a lease
	KVs []struct {
		Value []byte
		Lease int64 `json:",string"`
	}
}

// callEtcd repeats a call in JSON until it succeeds.
func (o *operator) callEtcd(d *daemon, path string, request map[string]any) (answer etcdAnswer) {
	o.t.Helper()
	body, err := json.Marshal(request)
	if err != nil {
		o.t.Fatal(err)
	}
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	o.eventually(func() string {
		response, err := client.Post("http://"+d.etcdAddr()+"/v3/"+path, "application/json", bytes.NewReader(body))
		if err != nil {
			return err.Error()
		}
		defer response.Body.Close()
		err = json.NewDecoder(response.Body).Decode(&answer)
		if err != nil || response.StatusCode != http.StatusOK {
			return fmt.Sprintf("%s %s at %s: %s, %v", path, body, d.name, response.Status, err)
		}
		return ""
	})
	return answer
}

// etcdUser overwrites one of etcd's keys, which has a lease.
type etcdUser struct {
	*operator
	lease     int64
	revisions []int64 // of the puts; the value of each is its index
}

// work makes a put at each daemon, if the cluster has etcd's port. Then each daemon must have the whole history.
func (u *etcdUser) work() {
	u.t.Helper()
	if !u.withEtcd {
		return
	}
	if u.lease == 0 {
		u.lease = u.callEtcd(u.daemons[0], "lease/grant", map[string]any{"TTL": 3600}).ID
	}
	key := []byte("key")
	for _, d := range u.daemons {
		value := []byte(strconv.Itoa(len(u.revisions)))
		answer := u.callEtcd(d, "kv/put", map[string]any{"key": key, "value": value, "lease": strconv.FormatInt(u.lease, 10)})
		u.revisions = append(u.revisions, answer.Header.Revision)
	}
	for _, d := range u.daemons {
		for i, revision := range u.revisions {
			kvs := u.callEtcd(d, "kv/range", map[string]any{"key": key, "revision": revision}).KVs
			if len(kvs) != 1 || string(kvs[0].Value) != strconv.Itoa(i) || kvs[0].Lease != u.lease {
				u.fatalf("revision %d at %s: %+v, want put %d with lease %d", revision, d.name, kvs, i, u.lease)
			}
		}
	}
}
