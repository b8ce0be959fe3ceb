// SPDX-License-Identifier: Apache-2.0

// Package listener opens the TCP addresses and Unix sockets at which a daemon accepts connections. It gives a socket
// file its permissions, replaces the socket of a crashed daemon, and removes only files that it has created. The caller
// accepts and serves the connections.
package listener

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"evensong/internal/proto/advice"
	"evensong/internal/shared/errno"
)

// Config says where Bind listens.
type Config struct {
	// TCP are the TCP addresses. The unspecified IPv6 address also serves IPv4.
	TCP []netip.AddrPort
	// NoReuse forbids a TCP address that connections of an earlier daemon still hold.
	NoReuse bool

	// Unix are the paths of the required Unix sockets, and UnixUsual those of optional ones.
	Unix, UnixUsual []string
	// UnixMode are their permissions. Zero means 0666.
	UnixMode fs.FileMode
	// UnixGroup is their group, as a name or a number. Empty means the group of the process.
	UnixGroup string
	// UnixPrivate is the path of one more socket, only for the daemon's user and root. Empty means none.
	UnixPrivate string

	// Logger gets a warning for each optional socket that Bind cannot create.
	Logger *slog.Logger
}

// Listener is an address for clients.
type Listener struct {
	net.Listener
	path string      // of a Unix socket
	file os.FileInfo // identifies the socket file that we created
}

// IsUnix reports whether l is a Unix socket.
func (l *Listener) IsUnix() bool { return l.path != "" }

// Path returns the path of a Unix socket. It is empty for TCP.
func (l *Listener) Path() string { return l.path }

// Bind opens all listeners of cfg, or none. The TCP listeners come first, in the order of cfg.TCP.
func Bind(cfg *Config) (_ []*Listener, err error) {
	var ls []*Listener
	defer func() {
		if err != nil {
			CloseAll(ls)
		}
	}()
	for _, a := range cfg.TCP {
		var lc net.ListenConfig
		if cfg.NoReuse {
			lc.Control = noReuse
		}
		ln, err := lc.Listen(context.Background(), listenNetwork(a, cfg.TCP), a.String())
		if errno.Is(err, syscall.EAFNOSUPPORT) && a.Addr().IsUnspecified() { // a system without IPv6
			ln, err = lc.Listen(context.Background(), "tcp4", netip.AddrPortFrom(netip.IPv4Unspecified(), a.Port()).String())
		}
		if err != nil {
			return nil, err
		}
		ls = append(ls, &Listener{Listener: ln})
	}
	for _, p := range cfg.Unix {
		l, err := ListenUnix(p, cfg.UnixMode, cfg.UnixGroup)
		if err != nil {
			return nil, advice.Errorf("listen unix %s: %w%s", p, err, IfForbidden(err, advice.UnixSocket))
		}
		ls = append(ls, l)
	}
	if cfg.UnixPrivate != "" {
		l, err := ListenUnix(cfg.UnixPrivate, 0o600, "")
		if err != nil {
			return nil, advice.Errorf("listen unix %s: %w%s", cfg.UnixPrivate, err, IfForbidden(err, advice.RuntimeDir))
		}
		ls = append(ls, l)
	}
	more, err := listenUsual(cfg, ls)
	return append(ls, more...), err
}

// listenUsual creates the sockets of Config.UnixUsual. If it cannot create one, it logs a warning. It fails if a daemon
// answers there, or if clients would have no address at all.
func listenUsual(cfg *Config, others []*Listener) (ls []*Listener, err error) {
	if len(cfg.UnixUsual) == 0 {
		return nil, nil
	}
	if _, err := GroupID(cfg.UnixGroup); err != nil {
		return nil, err
	}
	var failed error
	for _, p := range cfg.UnixUsual {
		if slices.ContainsFunc(ls, func(l *Listener) bool { return samePlace(l.path, p) }) {
			continue // the runtime directory is the temporary directory
		}
		l, err := ListenUnix(p, cfg.UnixMode, cfg.UnixGroup)
		switch {
		case err == nil:
			ls = append(ls, l)
			continue
		case errors.Is(err, errRunning):
			return ls, advice.Errorf("listen unix %s: %w", p, err)
		case failed == nil:
			failed = advice.Errorf("listen unix %s: %w%s", p, err, IfForbidden(err, advice.UnixPath))
		}
		cfg.Logger.Warn("cannot create this Unix socket for clients; the daemon is running without it. Choose another path with --unix-socket", "path", p, "reason", err.Error())
	}
	if len(others)+len(ls) == 0 {
		return nil, failed
	}
	return ls, nil
}

// samePlace reports whether two paths are the same name in the same directory.
func samePlace(a, b string) bool {
	if filepath.Base(a) != filepath.Base(b) {
		return false
	}
	inA, errA := os.Stat(filepath.Dir(a))
	inB, errB := os.Stat(filepath.Dir(b))
	return errA == nil && errB == nil && os.SameFile(inA, inB)
}

// listenNetwork makes the unspecified IPv6 address serve IPv4, too, unless the list has a separate IPv4 address.
func listenNetwork(a netip.AddrPort, all []netip.AddrPort) string {
	switch {
	case a.Addr().Is4():
		return "tcp4"
	case a.Addr().IsUnspecified() && !slices.ContainsFunc(all, func(b netip.AddrPort) bool { return b.Addr().Is4() && b.Port() == a.Port() && a.Port() != 0 }):
		return "tcp"
	default:
		return "tcp6"
	}
}

// errRunning: the socket belongs to a running daemon.
var errRunning = advice.Errorf("another daemon uses this socket; choose another path with %s", advice.UnixSocket)

// errOldSocket: a daemon of another user has left a socket, for example in /tmp, where only that user and root can
// remove it.
func errOldSocket(path string) error {
	return fmt.Errorf("the old socket %s belongs to another user; remove it as that user or as root", path)
}

// ListenUnix creates the socket file. It removes the socket of a crashed daemon. A socket with a running daemon is an
// error, because no client could find that daemon without its path.
func ListenUnix(path string, mode fs.FileMode, group string) (*Listener, error) {
	gid, err := GroupID(group)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return nil, err
	}
	if info, err := os.Lstat(path); err == nil {
		if info.Mode()&fs.ModeSocket == 0 {
			return nil, errors.New("the path exists, but is not a socket; remove it, or choose another path")
		}
		c, err := net.DialTimeout("unix", path, time.Second)
		switch {
		case err == nil:
			c.Close()
			return nil, errRunning
		case !errno.Is(err, syscall.ECONNREFUSED):
			return nil, fmt.Errorf("cannot test whether another daemon uses this socket: %w", err)
		}
		if err := os.Remove(path); errors.Is(err, fs.ErrPermission) {
			return nil, errOldSocket(path)
		} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("cannot remove the socket of a stopped daemon: %w", err)
		}
	}
	if mode == 0 {
		mode = 0o666
	}
	first := mode
	if gid >= 0 {
		first &^= 0o077 // only the owner, until the socket has its group
	}
	config := net.ListenConfig{Control: restrictSocket(first)}
	ln, err := config.Listen(context.Background(), "unix", path)
	if errors.Is(err, syscall.EINVAL) && len(path) > socketPath {
		return nil, errSocketPath(path)
	} else if op, ok := errors.AsType[*net.OpError](err); ok {
		return nil, op.Err // the caller adds the path
	} else if err != nil {
		return nil, err
	}
	ln.(*net.UnixListener).SetUnlinkOnClose(false)
	l := &Listener{Listener: ln, path: path}
	if gid >= 0 {
		err = os.Lchown(path, -1, gid)
	}
	if err == nil {
		err = os.Chmod(path, mode)
	}
	if err != nil {
		l.Close()
		os.Remove(path)
		return nil, err
	}
	if l.file, err = os.Lstat(path); err != nil {
		l.Close()
		return nil, err
	}
	return l, nil
}

// IfForbidden returns advice about a setting if this user may not create a socket; empty for other errors.
func IfForbidden(err error, setting advice.Phrase) advice.Text {
	if !errors.Is(err, fs.ErrPermission) {
		return advice.Text{}
	}
	return advice.Textf("; this user cannot create files in that directory: choose another path with %s", setting)
}

// GroupID returns the number of a group with a number or name; -1 for none.
func GroupID(group string) (int, error) {
	if group == "" {
		return -1, nil
	}
	if n, err := strconv.ParseUint(group, 10, 31); err == nil {
		return int(n), nil
	}
	g, err := user.LookupGroup(group)
	if err != nil {
		return -1, err
	}
	n, err := strconv.Atoi(g.Gid)
	if err != nil {
		return -1, fmt.Errorf("group %s has the ID %q, which is not valid for a socket", group, g.Gid)
	}
	return n, nil
}

// Unlink removes the socket file if it is still the one that we created. It is for a caller that has duplicated the
// descriptor, and closes that itself.
func (l *Listener) Unlink() {
	if info, err := os.Lstat(l.path); err == nil && os.SameFile(info, l.file) {
		os.Remove(l.path)
	}
}

// CloseAll closes all listeners and removes their socket files.
func CloseAll(ls []*Listener) {
	for _, l := range ls {
		l.Close()
	}
}

// Close implements net.Listener. It removes the socket file first, so that clients go to another daemon at once.
func (l *Listener) Close() error {
	l.Unlink()
	return l.Listener.Close()
}

// RemoteAddr is the peer of a TCP connection; invalid for a Unix socket.
func RemoteAddr(c net.Conn) netip.AddrPort {
	if t, ok := c.RemoteAddr().(*net.TCPAddr); ok {
		a := t.AddrPort()
		return netip.AddrPortFrom(a.Addr().Unmap(), a.Port())
	}
	return netip.AddrPort{}
}

// Bindable returns the error that this user would get for a Unix socket at path, as far as the daemon can tell without
// creating it.
func Bindable(path string) error {
	if len(path) > socketPath {
		return fmt.Errorf("%s: %w", path, errSocketPath(path))
	}
	info, err := os.Lstat(path)
	switch {
	case err == nil && info.Mode()&fs.ModeSocket == 0:
		return fmt.Errorf("%s exists, and is not a socket", path)
	case err == nil:
		return replaceable(path, info)
	}
	dir := filepath.Dir(path)
	for { // the host creates missing directories
		if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) || dir == filepath.Dir(dir) {
			return MayWrite(dir)
		}
		dir = filepath.Dir(dir)
	}
}

// socketPath is the longest path of a socket on all supported systems, in bytes.
const socketPath = 103

func errSocketPath(path string) error {
	return fmt.Errorf("the path is too long for a socket (%d > %d bytes)", len(path), socketPath)
}
