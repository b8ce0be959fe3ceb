// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"os/user"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"evensong/internal/proto/advice"
)

// socketSuffix ends the names of admin sockets: NAME-PORT.admin, so that daemons of several clusters share a directory.
const socketSuffix = ".admin"

// EnvDir is the variable that names the runtime directory, for daemons and commands.
const EnvDir = "EVENSONG_RUNTIME_DIR"

// systemDir is the directory of daemons that root or the system has started.
const systemDir = "/run/evensong"

// Dir returns the default directory of admin sockets. It is the runtime directory if there is one. Otherwise, for root
// and the owner of /run/evensong, it is /run/evensong: a daemon that root starts may run as this owner. For other
// users, it is a directory that only they can enter.
func Dir(runtimeDir string) string { return dir(runtimeDir, systemDir) }

func dir(runtimeDir, system string) string {
	switch {
	case runtimeDir != "":
		return runtimeDir
	case os.Getenv("XDG_RUNTIME_DIR") != "":
		return filepath.Join(os.Getenv("XDG_RUNTIME_DIR"), "evensong")
	case runtime.GOOS == "windows":
		if dir, err := os.UserCacheDir(); err == nil {
			return filepath.Join(dir, "evensong")
		}
		return filepath.Join(os.TempDir(), "evensong")
	case runtime.GOOS == "linux" && (os.Geteuid() == 0 || mine(system)):
		return system
	}
	return filepath.Join(os.TempDir(), "evensong-"+strconv.Itoa(os.Geteuid()))
}

// mine reports whether a path is a directory of this user.
func mine(path string) bool {
	info, err := os.Lstat(path)
	if err != nil || !info.IsDir() {
		return false
	}
	uid, ok := owner(info)
	return ok && uid == os.Geteuid()
}

// SocketPath is the admin socket of the daemon called name that receives datagrams at port.
func SocketPath(dir, name string, port uint16) string {
	return join(dir, url.PathEscape(name)+"-"+strconv.Itoa(int(port))+socketSuffix)
}

// ClientSocket is the socket for the commands that connect as clients. An embedded daemon has it beside its admin
// socket.
func ClientSocket(adminSocket string) string {
	return strings.TrimSuffix(adminSocket, socketSuffix) + ".client"
}

// join returns the path of a file. In directory ".", it begins with "./", because NewClient takes a name without a
// slash for a host.
func join(dir, file string) string {
	path := filepath.Join(dir, file)
	if path == file {
		path = "." + string(filepath.Separator) + file
	}
	return path
}

// MakeDir creates the directory of an admin socket if it is missing, for its owner only. It refuses a directory that
// another user could have created, or can change: that user could replace the daemon's socket by another one.
func MakeDir(dir string) error {
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	info, err := os.Stat(dir)
	if err != nil {
		return err
	}
	if !info.IsDir() {
		return fmt.Errorf("%s is not a directory", dir)
	}
	if strings.HasPrefix(filepath.Clean(dir), filepath.Join(os.TempDir(), "evensong-")) {
		link, err := os.Lstat(filepath.Clean(dir))
		if err != nil {
			return err
		}
		if uid, ok := owner(link); ok && (uid != os.Geteuid() || link.Mode()&fs.ModeSymlink != 0 || link.Mode().Perm()&0o022 != 0) {
			return advice.Errorf("other users can change %s; remove the directory, or choose another one with %s",
				dir, advice.RuntimeDir)
		}
	}
	return nil
}

// Socket is an admin socket found in a directory.
type Socket struct {
	Name string // of the daemon
	Port int
	Path string
}

// Sockets returns the admin sockets in a directory, by name and port. It does not check whether a daemon answers there.
func Sockets(dir string) []Socket {
	entries, _ := os.ReadDir(filepath.Clean(dir)) // a missing or closed directory has no sockets for this user
	var out []Socket
	for _, e := range entries {
		stem, isSocket := strings.CutSuffix(e.Name(), socketSuffix)
		escaped, number, _ := strings.CutLast(stem, "-")
		name, err := url.PathUnescape(escaped)
		port, perr := strconv.Atoi(number)
		if !isSocket || name == "" || err != nil || perr != nil {
			continue
		}
		out = append(out, Socket{Name: name, Port: port, Path: join(dir, e.Name())})
	}
	slices.SortFunc(out, func(a, b Socket) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), a.Port-b.Port)
	})
	return out
}

// Missing returns the error for a missing admin socket in Dir(runtimeDir). It says if the directory is closed to this
// user. Without a configured directory, it also names the sockets of other users' daemons.
func Missing(runtimeDir string) error { return missing(runtimeDir, systemDir) }

func missing(runtimeDir, system string) error {
	dir := dir(runtimeDir, system)
	if _, err := os.ReadDir(dir); errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("this user cannot read the directory of admin sockets %s%s; %w", dir, ofUser(dir), ErrNotOwner)
	}
	var others, named []string
	candidates, _ := fs.Glob(os.DirFS(os.TempDir()), "evensong-*")
	for i, name := range candidates {
		candidates[i] = filepath.Join(os.TempDir(), name)
	}
	for _, d := range append(candidates, system) {
		_, id, _ := strings.Cut(filepath.Base(d), "evensong-")
		info, err := os.Lstat(d)
		if err == nil && info.IsDir() && d != dir && !mine(d) && strings.Trim(id, "0123456789") == "" {
			others, named = append(others, d), append(named, d+ofUser(d))
		}
	}
	switch {
	case runtimeDir != "" || len(others) == 0:
	case os.Geteuid() == 0:
		return fmt.Errorf("no admin socket in %s; for daemons of other users, add --runtime-dir %s", dir, strings.Join(others, " or --runtime-dir "))
	default:
		return fmt.Errorf("no admin socket in %s; the sockets of other users' daemons are in %s; %w", dir, strings.Join(named, ", "), ErrNotOwner)
	}
	return fmt.Errorf("no admin socket in %s. Start a daemon as this user, or set --runtime-dir to the directory of a running one. "+
		"An embedded daemon needs Config.AdminSocket. For a daemon on another machine, use --admin HOST:PORT", dir)
}

// ErrNotOwner is the advice about an admin socket that is closed to this user.
var ErrNotOwner = errors.New("only a daemon's user and root can use its admin socket. Run the command as one of these users, or enable the admin API over TCP with --admin-listen")

// ofUser names the owner of a path, or of its directory: " (it belongs to user x)"; empty if unknown.
func ofUser(path string) string {
	info, err := os.Lstat(path)
	if err != nil {
		if info, err = os.Lstat(filepath.Dir(path)); err != nil {
			return ""
		}
	}
	uid, ok := owner(info)
	if !ok {
		return ""
	}
	name := strconv.Itoa(uid)
	if u, err := user.LookupId(name); err == nil {
		name = u.Username
	}
	return fmt.Sprintf(" (it belongs to user %s)", name)
}
