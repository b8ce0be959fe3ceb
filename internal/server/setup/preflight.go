// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"evensong/internal/admin"
	"evensong/internal/proto/advice"
	"evensong/internal/proto/shares"
	"evensong/internal/server/config"
	"evensong/internal/server/goruntime"
	"evensong/internal/server/listener"
)

// Preflight returns the warnings that daemon self would log at a start on this machine by this user. It adds a notice
// if clients of other machines could connect, and a warning if DataLimit exceeds the memory. It changes nothing. If
// self is negative, this machine is none of the daemons: then that notice is about the first daemon, and only the
// warnings about voters and a shared port may follow.
func Preflight(c *config.Config, self int) (out []config.Problem) {
	add := func(s config.Severity, hint, format string, args ...any) {
		out = append(out, config.Problem{Severity: s, Text: fmt.Sprintf(format, args...), Hint: hint})
	}
	d := c.Daemons[max(self, 0)]
	listen, err := listenAddrs(c, d)
	if err != nil {
		add(config.Warning, "", "%v", err)
	}
	if open, how := reachOf(listen); open && !needsCertificates(c) {
		add(config.Notice, how, "programs on other machines can connect to %s of daemon %q; replicated data is %s",
			ports(listen), d.Name, dataReach(c.Access))
	}
	out = append(out, etcdPreflight(c, max(self, 0))...)
	out = append(out, siteVoters(c)...)
	if err := checkSharedPort(c, max(self, 0)); err != nil && self < 0 {
		add(config.Warning, "the daemons do not start with this file alone", "%v", err)
	} else if err != nil {
		add(config.Error, "", "%v", err)
	}
	if self < 0 {
		return out
	}
	for _, p := range AddressProblems(c, self) {
		out = append(out, warningOf(p))
	}
	out = append(out, dataLimitProblems(c.Data.Limit, goruntime.FindMemory())...)
	here, _ := os.Hostname()
	if path := c.Log.Path(here); path != "" && !strings.HasPrefix(path, "/dev/") { // standard output needs no rights
		if err := writable(path); err != nil {
			add(config.Warning, "the daemon logs to standard error instead", "EventLogFile: %v", err)
		}
	}
	if c.Local.UnixSockets == nil {
		for _, path := range unixPaths(c, clientPort(listen, d.Addr.Port())) {
			if err := listener.Bindable(path); err != nil {
				add(config.Warning, "the daemon runs without this socket; choose another path with --unix-socket, or none", "Unix socket for clients: %v", err)
			}
		}
	}
	if c.Admin.TokenFile != "" {
		_, err := admin.ReadTokens(c.Admin.TokenFile)
		switch {
		case errors.Is(err, fs.ErrNotExist), errors.Is(err, fs.ErrPermission): // the daemon may see other files
			add(config.Warning, "the daemon does not start with this file", "AdminTokenFile: %v", err)
		case err != nil:
			add(config.Error, "", "AdminTokenFile: %v", err)
		}
	}
	if c.Admin.CertFile != "" && c.Admin.KeyFile != "" {
		_, err := config.LoadKeyPair(c.Admin.CertFile, c.Admin.KeyFile)
		if err != nil {
			add(config.Warning, "the daemon does not start with these files", "AdminCertificate, AdminKey: %v", err)
		}
	}
	out = append(out, unreadableFiles(c)...)
	if c.Local.User == "" {
		return out
	}
	if rights, err := FindRights(c.Local.User, c.Local.Group); err != nil {
		add(config.Warning, "a daemon that root starts with this file exits with status 3; create the user, or set DaemonUser to another one", "%v", err)
	} else if rights.Root() {
		add(config.Warning, "set DaemonUser to another user", "DaemonUser is %s, so a daemon that root starts keeps all rights of root", c.Local.User)
	}
	return out
}

// Refusals returns notices about the updates and clients that a daemon refuses because a setting is absent.
func Refusals(c *config.Config) (out []config.Problem) {
	add := func(text, hint string) {
		out = append(out, config.Problem{Severity: config.Notice, Text: text, Hint: hint})
	}
	source, _ := filepath.Abs(c.Source)
	if c.Local.StateDir == "" && c.Data.Durability != config.DataMemory && source != packageFile { // its service sets one
		add("without a state directory, a voter refuses updates of replicated data",
			"set --state-dir, or DataDurability = memory; groups need neither")
	}
	if c.Origin("TLSRequired").Kind == config.Derived {
		add("TLSClientCA implies TLSRequired, so the daemon refuses clients without TLS on TCP",
			"to admit them, "+advice.AllowPlain.For(c.Reader))
	}
	return out
}

// The service of the packages reads packageFile as packageUser.
const (
	packageFile = "/etc/evensong/evensong.conf"
	packageUser = "evensong"
)

// unreadableFiles warns root of the files that root can read, but the daemon's user cannot.
func unreadableFiles(c *config.Config) (out []config.Problem) {
	name := c.Local.User
	effect := "so reloads and renewals fail"
	severity := config.Warning
	source, _ := filepath.Abs(c.Source)
	if source == packageFile {
		name = packageUser
		effect = "so the service does not start"
		severity = config.Error
	}
	if name == "" || os.Geteuid() != 0 {
		return nil
	}
	rights, err := FindRights(name, c.Local.Group)
	if err != nil {
		return nil
	}
	for _, path := range append(c.Files(), c.Admin.TokenFile, c.Admin.CertFile, c.Admin.KeyFile) {
		_, err := os.Stat(path) // other checks report a missing file
		if err == nil && rights.cannotRead(path, source == packageFile) {
			out = append(out, config.Problem{
				File: path, Severity: severity, Text: fmt.Sprintf("the user %s cannot read this file, %s", name, effect),
				Hint: "make that user the owner of the file or of a copy, in a directory that the user can enter",
			})
		}
	}
	return out
}

// reachOf reports whether other machines can connect to one of these addresses, and says how to change that.
func reachOf(listen []netip.AddrPort) (open bool, how string) {
	port := clientPort(listen, config.DefaultPort)
	if slices.ContainsFunc(listen, func(a netip.AddrPort) bool { return !a.Addr().IsLoopback() }) {
		return true, fmt.Sprintf("to accept only clients on this machine, set --listen 127.0.0.1:%d, or interfaces in the file", port)
	}
	return false, fmt.Sprintf("to accept clients on other machines, set --listen :%d", port)
}

// dataReach says which of the clients on other machines get replicated data. a may be nil.
func dataReach(a *config.Access) string {
	if a != nil && !a.Rules.Empty() {
		return "only for clients that an access rule allows"
	}
	return "only for the daemons' hosts and for clients with credentials"
}

// ports names the ports of addresses.
func ports(listen []netip.AddrPort) string {
	var list []uint16
	for _, a := range listen {
		if !a.Addr().IsLoopback() && !slices.Contains(list, a.Port()) {
			list = append(list, a.Port())
		}
	}
	if len(list) == 1 {
		return fmt.Sprintf("port %d", list[0])
	}
	return fmt.Sprintf("ports %d", list)
}

// writable returns the error that this user would probably get when appending to a file.
func writable(path string) error {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return listener.MayWrite(filepath.Dir(path))
	case err != nil:
		return err
	case info.IsDir():
		return fmt.Errorf("%s is a directory", path)
	}
	return listener.MayWrite(path)
}

// dataLimitProblems warns if DataLimit exceeds the data's share of the memory. The setting stays, because the
// data may never grow that far.
func dataLimitProblems(limit int64, memory goruntime.Memory) []config.Problem {
	share := shares.Data.Of(memory.Bytes)
	if !shares.IsKnown(memory.Bytes) || limit <= share {
		return nil
	}
	return []config.Problem{{
		Severity: config.Warning,
		Text: fmt.Sprintf("DataLimit is %d MiB, but only %d MiB of data and history fit, because %s is %d MiB",
			limit>>20, share>>20, memory.By, memory.Bytes>>20),
		Hint: "lower DataLimit, or give the daemon more memory before the data grows",
	}}
}
