// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"evensong/internal/cli"
	"evensong/internal/cli/data"
)

// etcdSource adds the flags with which "data export" reads an etcd. The function returns nil without --etcd. It reads
// the flags of the session, but not their variables: those name the certificates for daemons.
func etcdSource(cmd *cobra.Command) func() (*data.EtcdOptions, error) {
	f := cmd.Flags()
	url := f.String("etcd", "", "read the keys and leases of the etcd at this `URL`, instead of asking a daemon")
	authorities := f.String("cacert", "", "with --etcd: `FILE` (PEM) with the authorities to trust, like --ca")
	completeNoFiles(cmd, "etcd")
	return func() (*data.EtcdOptions, error) {
		if !f.Changed("etcd") {
			if f.Changed("cacert") {
				return nil, usage(errors.New("--cacert is for --etcd; for a daemon, use --ca"))
			}
			return nil, nil
		}
		for _, name := range []string{"all", "space", "dir", "stale", "server"} {
			if f.Changed(name) {
				return nil, usage(fmt.Errorf("use either --etcd or --%s", name))
			}
		}
		text := func(name string) string { return f.Lookup(name).Value.String() }
		o := &data.EtcdOptions{URL: *url, User: cmp.Or(text("user"), text("login")), Password: text("password")}
		o.TLS = cli.TLS{CA: cmp.Or(*authorities, text("ca")), Cert: text("cert"), Key: text("key")}
		o.TLS.Use, _ = f.GetBool("tls")
		o.Timeout, _ = f.GetDuration("timeout")
		fromEnv(cmd, "password", envPassword, &o.Password)
		return o, nil
	}
}
