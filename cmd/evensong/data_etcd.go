// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"evensong/cmd/evensong/internal/frometcd"
	"evensong/internal/backup"
	"evensong/internal/cli"
)

// etcdSource adds the flags with which "data export" reads an etcd. The function returns nil without --etcd. It reads
// the flags of the session, but not their variables: those name the certificates for daemons.
func etcdSource(cmd *cobra.Command) func() (*frometcd.Options, error) {
	f := cmd.Flags()
	url := f.String("etcd", "", "read the keys and leases of the etcd at this `URL`, instead of asking a daemon")
	authorities := f.String("cacert", "", "with --etcd: `FILE` (PEM) with the authorities to trust, like --ca")
	completeNoFiles(cmd, "etcd")
	return func() (*frometcd.Options, error) {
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
		o := &frometcd.Options{URL: *url, User: cmp.Or(text("user"), text("login")), Password: text("password")}
		o.TLS = cli.TLS{CA: cmp.Or(*authorities, text("ca")), Cert: text("cert"), Key: text("key")}
		o.TLS.Use, _ = f.GetBool("tls")
		o.Timeout, _ = f.GetDuration("timeout")
		if f.Changed("password") && o.User == "" {
			return nil, usage(errors.New("--password also needs --user"))
		}
		fromEnv(cmd, "password", envPassword, &o.Password)
		user, password, hasPassword := strings.Cut(o.User, ":")
		if hasPassword && !f.Changed("password") { // as in etcdctl
			o.User = user
			o.Password = password
		}
		return o, nil
	}
}

// exportEtcd writes an export of an etcd.
func exportEtcd(ctx context.Context, from frometcd.Options, o backup.ExportOptions, w io.Writer,
) (backup.Exported, error) {
	from.Progress = o.Progress
	c, err := frometcd.Dial(ctx, from)
	if err != nil {
		return backup.Exported{}, err
	}
	defer c.Close()
	return backup.ExportEtcd(ctx, c, o, w)
}

// importAny imports an export, or a snapshot of etcd.
func importAny(ctx context.Context, t backup.Target, in io.Reader, o backup.ImportOptions, out io.Writer) error {
	file := frometcd.NewInput(in)
	if !file.IsSnapshot() {
		return backup.Import(ctx, t, file, o, out)
	}
	file.WithoutUsers = o.WithoutUsers
	file.Progress = o.Progress
	wasRead := false
	err := file.ReadSnapshot(ctx, o.Edited, func(s *frometcd.Snapshot) error {
		wasRead = true
		if !s.HasChecksum {
			fmt.Fprintf(o.Progress.Writer(o.Notes), "warning: %s has no checksum, "+
				"so a damaged value would go unnoticed. "+
				"After a crash, the database of an etcd can also lack the last writes.\n", o.File)
		}
		return backup.ImportSnapshot(ctx, t, &s.EtcdSnapshot, o, out)
	})
	if err != nil && !wasRead {
		return backup.Unreadable(o.File, err)
	}
	return err
}

// checkAny checks a backup, or a snapshot of etcd, and describes it.
func checkAny(ctx context.Context, in io.Reader, o backup.ImportOptions) (string, error) {
	file := frometcd.NewInput(in)
	if !file.IsSnapshot() {
		return backup.Check(ctx, file, o)
	}
	file.Progress = o.Progress
	return "a snapshot of etcd", file.ReadSnapshot(ctx, false, func(s *frometcd.Snapshot) error {
		if !s.HasChecksum {
			return errors.New(`it has no checksum; take a snapshot with "etcdctl snapshot save"`)
		}
		return nil
	})
}
