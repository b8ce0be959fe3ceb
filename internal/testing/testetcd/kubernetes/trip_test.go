// SPDX-License-Identifier: Apache-2.0

package kubernetes

import (
	"crypto/tls"
	"errors"
	"strings"
	"syscall"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"

	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testetcd/cluster"
	"evensong/internal/testing/testetcd/outside"
	"evensong/internal/testing/testetcd/realetcd"
)

// trip has the certificates and the objects of a round trip.
type trip struct {
	t    *testing.T
	ca   *testcert.Authority
	dir  string
	want *objects
}

// as returns the settings of a client that logs in by the name in its certificate.
func (r *trip) as(name, url string) clientv3.Config {
	config := &tls.Config{RootCAs: r.ca.Pool, Certificates: []tls.Certificate{r.ca.Named(name).TLS}}
	return clientv3.Config{Endpoints: []string{url}, TLS: config}
}

// serve runs kube-apiserver on a store, compares its objects, and adds further ones.
func (r *trip) serve(what string, further int, urls ...string) {
	cert, key := r.ca.Named("kube-apiserver").Files(r.t, r.dir, "client")
	s := startAPIServer(r.t, r.ca, "--etcd-servers="+strings.Join(urls, ","),
		"--etcd-cafile="+r.ca.File(r.dir), "--etcd-certfile="+cert, "--etcd-keyfile="+key)
	listed, _ := s.list()
	r.want.compare(r.t, what, listed)
	r.want.add(s, further, func() {})
	s.Stop(syscall.SIGKILL)
}

// content checks the rights of a user with a password, and returns all that root sees.
func (r *trip) content(url string) []string {
	config := r.as("ann", url)
	config.Username = "ann"
	config.Password = realetcd.Password
	ann := realetcd.Dial(r.t, config)
	_, err := ann.Get(r.t.Context(), "read")
	outside.Check(r.t, err)
	_, err = ann.Put(r.t.Context(), "read", "")
	if !errors.Is(err, rpctypes.ErrPermissionDenied) {
		r.t.Errorf("a put without the right at %s: %v", url, err)
	}
	return realetcd.Content(r.t, realetcd.Dial(r.t, r.as("root", url)))
}

// TestRoundTrip moves the data of a kube-apiserver from etcd to daemons and back, each time by a snapshot. All stores
// demand certificates, and kube-apiserver is a user with a role.
func TestRoundTrip(t *testing.T) {
	outside.Long(t)
	r := &trip{t: t, ca: testcert.New(t), dir: t.TempDir(), want: &objects{all: map[string]stored{}}}
	cert, key := r.ca.Sign(nil).Files(t, r.dir, "server")
	secure := transport.TLSInfo{CertFile: cert, KeyFile: key, TrustedCAFile: r.ca.File(r.dir), ClientCertAuth: true}

	first := realetcd.Start(t, realetcd.Options{TLS: secure})
	root := realetcd.Dial(t, r.as("root", first.URL))
	realetcd.Close(t, root, "ann", "kube-apiserver", "/registry/")
	_, err := root.UserGrantRole(t.Context(), "kube-apiserver", "root") // it compacts, and asks for the status
	outside.Check(t, err)
	lease, err := root.Grant(t.Context(), 3600) // kube-apiserver's events have this time, too
	outside.Check(t, err)
	_, err = root.Put(t.Context(), "leased", "", clientv3.WithLease(lease.ID))
	outside.Check(t, err)
	r.serve("the first etcd", 5000, first.URL)
	want := r.content(first.URL)
	file, _ := realetcd.Save(t, r.as("root", first.URL))
	first.Stop()

	c := cluster.Start(t, cluster.Options{
		Flags: []string{"--tls-certificate", cert, "--tls-key", key, "--tls-client-ca", r.ca.File(r.dir)},
		TLS:   r.as("root", "").TLS,
	})
	cert, key = r.ca.Named("root").Files(t, r.dir, "root")
	t.Log(outside.Run(t, c.Command("data", "import", "--server", c.Daemons[0].Addr,
		"--tls", "--ca", r.ca.File(r.dir), "--cert", cert, "--key", key, file)))
	realetcd.Compare(t, "the cluster", r.content(c.Daemons[1].URL), want)
	r.serve("the cluster", 500, c.URLs()...)
	want = r.content(c.Daemons[1].URL)
	file, status := realetcd.Save(t, r.as("root", c.Daemons[2].URL))

	last := realetcd.Start(t, realetcd.Options{Snapshot: file, TLS: secure})
	realetcd.Compare(t, "the last etcd", r.content(last.URL), want)
	r.serve("the last etcd", 100, last.URL)
	t.Logf("%d objects; the daemon's snapshot: %+v", len(r.want.all), status)
}
