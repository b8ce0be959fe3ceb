// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"evensong/bench/run"
	"evensong/replicated"
)

// The kinds of clusters. Each has three members with their data on disk.
const (
	plain     = "plain" // it also accepts clients with TLS
	withUsers = "users" // etcd's authentication is on
	overTCP   = "tcp"   // the daemons use the TCP transport
	realEtcd  = "etcd"
)

const (
	etcdTools = "internal/testing/testetcd" // the module that pins etcd's programs
	maxTxnOps = "10000"
	writeKeys = 500 // in one transaction of a writer
)

// A cluster serves all jobs of a run. Clients connect to its first member.
type cluster struct {
	*run.Cluster
	program       string // evensong, or etcdctl
	port, tlsPort string // addresses for etcd's clients
	user          string // of etcd, and also its password
	certificate   string // file with the certificate and its key
	trust         *tls.Config
	filled        map[string]bool
}

// A target is a cluster as a client reaches it.
type target struct {
	*cluster
	tls bool
}

func (t target) address() string {
	if t.tls {
		return "evensongs://" + t.Daemons[0].TCP
	}
	return t.Daemons[0].TCP
}

// cluster starts a cluster at its first use. An empty program means that of the flag -binary.
func (p *program) cluster(ctx context.Context, kind, program string) (c *cluster, err error) {
	key := [2]string{kind, program}
	if c = p.clusters[key]; c != nil {
		return c, nil
	}
	c = &cluster{program: program, filled: map[string]bool{}}
	if c.Cluster, err = p.bench.NewCluster(); err != nil {
		return nil, err
	}
	addresses := make([]string, 6)
	for i := range addresses {
		port, err := p.bench.Port()
		if err != nil {
			return nil, err
		}
		addresses[i] = fmt.Sprint("127.0.0.1:", port)
	}
	c.port, c.tlsPort = addresses[0], addresses[1]
	if kind == realEtcd {
		err = c.startEtcd(ctx, addresses[:3], addresses[3:])
	} else {
		err = c.startDaemons(ctx, p.bench, kind)
	}
	if err != nil {
		defer c.Stop()
		return nil, c.Explain(err)
	}
	p.clusters[key] = c
	return c, nil
}

func (c *cluster) startEtcd(ctx context.Context, clients, peers []string) error {
	server, err := run.Tool(ctx, etcdTools, "go.etcd.io/etcd/server/v3")
	for i := 0; i < len(peers) && err == nil; i++ {
		args := run.EtcdServer(server, filepath.Join(c.Dir, fmt.Sprint(i)), i, peers, clients)
		_, err = c.StartProgram("etcd", nil, append(args, "--max-txn-ops", maxTxnOps)...)
	}
	if err == nil {
		c.program, err = run.Tool(ctx, etcdTools, "etcdctl")
	}
	return err
}

func (c *cluster) startDaemons(ctx context.Context, b *run.Bench, kind string) (err error) {
	if c.program == "" {
		if c.program, err = b.Binary(ctx); err != nil {
			return err
		}
	}
	if err := c.certify(); err != nil {
		return err
	}
	err = c.StartVoters(ctx, 3, func(d *run.Daemon) {
		d.Args[0] = c.program
		d.Args = append(d.Args, "--etcd-max-txn-ops", maxTxnOps)
		if kind == overTCP {
			d.Args = append(d.Args, "--transport", "tcp")
		}
		if d.Index == 0 {
			d.Args = append(d.Args, "--etcd-listen", "http://"+c.port+",https://"+c.tlsPort,
				"--tls-certificate", c.certificate, "--tls-key", c.certificate)
		}
	})
	if err != nil || kind != withUsers {
		return err
	}
	return c.addUsers(ctx)
}

// certify writes a self-signed certificate for the loopback address.
func (c *cluster) certify() error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	form := &x509.Certificate{NotAfter: time.Now().AddDate(1, 0, 0), IPAddresses: []net.IP{{127, 0, 0, 1}}}
	form.Subject.CommonName = "bench"
	public, err := x509.CreateCertificate(rand.Reader, form, form, key.Public(), key)
	if err != nil {
		return err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	text := slices.Concat(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: public}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}))
	c.certificate, c.trust = filepath.Join(c.Dir, "tls.pem"), &tls.Config{RootCAs: x509.NewCertPool()}
	c.trust.RootCAs.AppendCertsFromPEM(text)
	return os.WriteFile(c.certificate, text, 0o600)
}

// addUsers turns etcd's authentication on. The clients' user is not root, so that the daemon checks each key.
func (c *cluster) addUsers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, jobTime)
	defer cancel()
	e, err := target{cluster: c}.dialEtcd(ctx)
	if err != nil {
		return err
	}
	check := func(_ any, problem error) { err = cmp.Or(err, problem) }
	c.user = "bench"
	for _, name := range []string{"root", c.user} {
		check(e.RoleAdd(ctx, name))
		check(e.UserAdd(ctx, name, name))
		check(e.UserGrantRole(ctx, name, name))
	}
	check(e.RoleGrantPermission(ctx, c.user, "a", "z", clientv3.PermissionType(clientv3.PermReadWrite)))
	check(e.AuthEnable(ctx))
	return err
}

// arrange gives the cluster the data that a job reads, and names the job after it. It returns the work that must
// accompany the callers: for a watch, that is the writer of the changes.
func (c *cluster) arrange(ctx context.Context, j *job, isEtcd bool) (func() error, error) {
	nothing := func() error { return nil }
	writer := target{cluster: c}.mapWriter
	if isEtcd {
		writer = target{cluster: c}.etcdWriter
	}
	switch j.feature {
	case "watch":
		return writer(ctx, *j)
	case "lock", "election": // new data gives no lock for the length of one lease
		if len(c.Daemons) == 0 {
			return nothing, nil
		}
		s, err := target{cluster: c}.open(ctx, j.name)
		if err != nil {
			return nil, err
		}
		return nothing, s.Lock(ctx, "first", func(context.Context, replicated.Token) error { return nil })
	case "get", "list", "transaction", "export", "import":
		j.name = fmt.Sprintf("d%d-%d-%t", j.count, j.bytes, isEtcd)
		if c.filled[j.name] {
			return nothing, nil
		}
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		write, err := writer(ctx, *j)
		if err == nil {
			err = write()
		}
		c.filled[j.name] = err == nil
		return nothing, err
	}
	return nothing, nil
}
