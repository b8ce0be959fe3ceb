// SPDX-License-Identifier: Apache-2.0

//go:build !windows

package setup

import (
	"errors"
	"fmt"
	"math"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"

	"evensong/internal/server/listener"
)

// Rights is the identity that a daemon takes after a start by root.
type Rights struct {
	User     string // a name or a number
	uid, gid int
}

// FindRights looks the identity up. A number needs no entry in the user database, as in containers; its group has the
// same number if none is given. An unknown name is an error: a daemon told to give up its rights must not keep them.
func FindRights(name, group string) (*Rights, error) {
	r := &Rights{User: name}
	u, err := user.Lookup(name)
	if _, unknown := errors.AsType[user.UnknownUserError](err); unknown {
		if id, numeric := number(name); numeric {
			u, err = &user.User{Uid: name, Gid: name}, nil
			if known, idErr := user.LookupId(strconv.Itoa(id)); idErr == nil {
				u = known
			}
		}
	}
	if err != nil {
		return nil, fmt.Errorf("user %q of DaemonUser: %w; create it, or choose another with --user", name, err)
	}
	var ok bool
	if r.uid, ok = number(u.Uid); !ok {
		return nil, fmt.Errorf("user %q has the invalid ID %q", name, u.Uid)
	}
	if r.gid, ok = number(u.Gid); group == "" && !ok {
		return nil, fmt.Errorf("user %q has the invalid group %q", name, u.Gid)
	} else if group == "" {
		return r, nil
	}
	if r.gid, err = listener.GroupID(group); err != nil {
		return nil, fmt.Errorf("group %q of DaemonGroup: %w; create it, or choose another with --group", group, err)
	}
	return r, nil
}

// number reads the number of a user or group. The highest one, -1 for the system, means none.
func number(s string) (int, bool) {
	n, err := strconv.ParseUint(s, 10, 32)
	return int(n), err == nil && n < math.MaxUint32
}

// Root reports whether the identity is root, so that the daemon keeps its rights.
func (r *Rights) Root() bool { return r.uid == 0 }

// IDs are the numbers of user and group.
func (r *Rights) IDs() (uid, gid int) { return r.uid, r.gid }

// cannotRead reports whether the system refuses the user a file. Only root can ask. A process with that identity finds
// out, so access control lists count too. allGroups adds the user's further groups, as systemd does.
func (r *Rights) cannotRead(path string, allGroups bool) bool {
	identity := &syscall.Credential{Uid: uint32(r.uid), Gid: uint32(r.gid)}
	u, err := user.Lookup(r.User)
	if err == nil && allGroups {
		groups, _ := u.GroupIds()
		for _, group := range groups {
			id, _ := number(group)
			identity.Groups = append(identity.Groups, uint32(id))
		}
	}
	probe := exec.Command("/bin/sh", "-c", `test -r "$0"`, path)
	probe.SysProcAttr = &syscall.SysProcAttr{Credential: identity}
	exit, hasRun := errors.AsType[*exec.ExitError](probe.Run())
	return hasRun && exit.ExitCode() == 1
}

// TakeDir makes the user the owner of a directory that belongs to root alone, but not of the files in it. It leaves
// other paths alone, because other programs use them, too.
func (r *Rights) TakeDir(path string) error {
	info, err := os.Lstat(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err == nil {
		if s, ok := info.Sys().(*syscall.Stat_t); !ok || !info.IsDir() || s.Uid != 0 || info.Mode().Perm()&0o077 != 0 {
			return nil
		}
		err = os.Lchown(path, r.uid, r.gid)
	}
	if err != nil {
		return fmt.Errorf("cannot change the owner of %s to user %q: %w", path, r.User, err)
	}
	return nil
}

// Give gives the user a file, or a directory with all that is in it. A path that does not exist is passed over.
func (r *Rights) Give(path string) error {
	err := filepath.Walk(path, func(path string, info os.FileInfo, err error) error {
		if err != nil {
			return err
		}
		return os.Lchown(path, r.uid, r.gid)
	})
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("cannot change the owner of %s to user %q: %w", path, r.User, err)
	}
	return nil
}

// Take becomes the user and gives up the rights of root for good, in all threads.
func (r *Rights) Take() error {
	if err := syscall.Setgroups([]int{r.gid}); err != nil {
		return fmt.Errorf("cannot switch to user %q: %w; start the daemon as that user", r.User, err)
	}
	if err := syscall.Setgid(r.gid); err != nil {
		return fmt.Errorf("cannot switch to group %d: %w", r.gid, err)
	}
	if err := syscall.Setuid(r.uid); err != nil {
		return fmt.Errorf("cannot switch to user %q: %w", r.User, err)
	}
	if err := syscall.Setuid(0); err == nil {
		return fmt.Errorf("user %q can still become root; choose another user", r.User)
	}
	return nil
}
