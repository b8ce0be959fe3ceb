// SPDX-License-Identifier: Apache-2.0

//go:build unix

package webtest

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"evensong/internal/testing/testbrowser"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testwait"
)

// putByEtcd stores a key as a client of etcd does. It writes the call by hand, so that this module needs no gRPC.
func putByEtcd(t *testing.T, address, key, value string) {
	t.Helper()
	call := make([]byte, 5) // a flag, and the length
	for i, field := range []string{key, value} {
		call = append(binary.AppendUvarint(append(call, byte(i+1)<<3|2), uint64(len(field))), field...)
	}
	binary.BigEndian.PutUint32(call[1:], uint32(len(call)-5))
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	defer transport.CloseIdleConnections()
	var last any
	testwait.Until(t, func() bool {
		path := "http://" + address + "/etcdserverpb.KV/Put"
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, path, bytes.NewReader(call))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Content-Type", "application/grpc")
		a, err := transport.RoundTrip(r)
		if last = err; err != nil {
			return false
		}
		defer a.Body.Close()
		_, _ = io.Copy(io.Discard, a.Body) // the status follows the body
		last = a.Header
		return a.Trailer.Get("Grpc-Status") == "0"
	}, "a put at etcd's port", func() string { return fmt.Sprint(last) })
}

// TestKeysOfEtcd: the page shows keys of any bytes, and pages past the longest one. It opens the largest value.
func TestKeysOfEtcd(t *testing.T) {
	t.Parallel()
	b := testbrowser.Start(t)
	c := newCluster(t, "a")
	port := fmt.Sprintf("127.0.0.1:%d", testport.Reserve(t))
	c.crash("a")
	c.start("a", "--etcd-listen", port)
	for i := range 14 {
		putByEtcd(t, port, fmt.Sprintf("pod-%02d", i), "k8s\x00\n\x09")
	}
	// The last key of the first page is all slashes and plus signs in base64, which a query could make thrice as long.
	putByEtcd(t, port, strings.Repeat("\xfb\xef\xbe\xff\xff\xff", 10922), "after the longest key")
	putByEtcd(t, port, "\xfc\x00big", strings.Repeat("\xfe", 3<<19-100))
	putByEtcd(t, port, "\xfd", "")

	p := b.Open("http://" + c.daemons["a"].page + "/#token=" + c.token)
	p.Show(testbrowser.View{Still: true})
	p.See("17 keys", "at revision 18", "pod-13", `k8s\x00\n\t`, `\xfb\xef\xbe\xff`, "after the longest key")
	look(t, p, "etcd")
	p.Click("Next keys")
	p.See(`\xfc\x00big`, "1.5 MiB", `\xfd`, "empty")
	p.Click(`\xfc\x00big`)
	p.See("1.5 MiB, the first 32.0 KiB follow", "Save the value")
	if errs := p.Errors(); len(errs) > 0 {
		t.Errorf("errors of the page: %q", errs)
	}
}

// TestTreeOfEtcd: the page opens on etcd's keys, and shows folders and revisions. It hides the values of Secrets.
func TestTreeOfEtcd(t *testing.T) {
	t.Parallel()
	b := testbrowser.Start(t)
	c := newCluster(t, "a")
	port := fmt.Sprintf("127.0.0.1:%d", testport.Reserve(t))
	c.crash("a")
	c.start("a", "--etcd-listen", port)
	for _, key := range []string{"pods/default/web-0", "pods/default/web-1", "health", "health"} {
		putByEtcd(t, port, "/registry/"+key, "running")
	}
	putByEtcd(t, port, "/registry/secrets/default/token", "hunter2")
	watch, err := http.Post("http://"+port+"/v3/watch", "", strings.NewReader(`{"create_request":{"key":"aw=="}}`))
	if err != nil {
		t.Fatal(err)
	}
	defer watch.Body.Close()

	p := b.Open("http://" + c.daemons["a"].page + "/#token=" + c.token)
	p.Show(testbrowser.View{Still: true})
	p.See("Keys of etcd's programs, at revision 6", "folder", "etcd JSON, 1 call, 1 open stream")
	p.Click("/registry/")
	p.See("pods/default/", "secrets/default/token", "hidden until you open the key")
	lacks(t, p, "hunter2")
	look(t, p, "etcd-tree")
	p.Click("health")
	p.See("Version 2, created at revision 4, changed at revision 5")
	p.Click("Close")
	p.Click("pods/default/")
	p.See("web-1")
	p.Click("/registry/")
	p.See("secrets/default/token")
	p.Click("secrets/default/token")
	p.See("hunter2")
	if errs := p.Errors(); len(errs) > 0 {
		t.Errorf("errors of the page: %q", errs)
	}
}
