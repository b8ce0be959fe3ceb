// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"evensong/internal/server/config"
	"evensong/internal/testing/testtext"
)

func TestFindRights(t *testing.T) {
	for _, r := range []struct{ user, group, want string }{
		{"no-such-user-here", "", "no-such-user-here"},
		{"nobody", "no-such-group-here", "no-such-group-here"},
		{"4294967295", "", "4294967295"}, // -1 for the system: no user
		{"-1", "", "-1"},
	} {
		if _, err := FindRights(r.user, r.group); err == nil || !strings.Contains(err.Error(), r.want) {
			t.Errorf("%s:%s: %v", r.user, r.group, err)
		}
	}
	for _, r := range []struct {
		user, group string
		uid, gid    int
	}{{"root", "", 0, 0}, {"0", "", 0, 0}, {"4200017", "", 4200017, 4200017}, {"4200017", "4200018", 4200017, 4200018}} {
		got, err := FindRights(r.user, r.group)
		if err != nil {
			t.Errorf("%s:%s: %v", r.user, r.group, err)
		} else if uid, gid := got.IDs(); uid != r.uid || gid != r.gid || got.Root() != (r.uid == 0) {
			t.Errorf("%s:%s is %d:%d", r.user, r.group, uid, gid)
		}
	}
	r, err := FindRights("nobody", "")
	if err != nil {
		t.Skip("there is no user nobody: ", err)
	}
	if uid, gid := r.IDs(); uid <= 0 || gid <= 0 {
		t.Errorf("nobody is %d:%d", uid, gid)
	}
}

// TestTakeRights gives up root in a process of its own. That reports its remaining rights.
func TestTakeRights(t *testing.T) {
	if dir := os.Getenv("EVENSONG_TEST_RIGHTS"); dir != "" {
		r, err := FindRights("65534", "65534")
		if err == nil {
			err = errors.Join(r.TakeDir(filepath.Join(dir, "run")), r.TakeDir(filepath.Join(dir, "shared")), r.TakeDir(filepath.Join(dir, "nowhere")))
		}
		if err == nil {
			err = errors.Join(r.Give(filepath.Join(dir, "state")), r.Give(filepath.Join(dir, "nowhere")), r.Take())
		}
		if err != nil {
			t.Fatal(err)
		}
		if os.Geteuid() != 65534 || os.Getegid() != 65534 {
			t.Errorf("became %d:%d", os.Geteuid(), os.Getegid())
		}
		if err := os.WriteFile(filepath.Join(dir, "state", "number"), []byte("2"), 0o600); err != nil {
			t.Error("what it needs: ", err)
		}
		if err := os.WriteFile(filepath.Join(dir, "run", "socket"), nil, 0o600); err != nil {
			t.Error("the directory of its sockets: ", err)
		}
		if err := os.WriteFile(filepath.Join(dir, "run", "of-root"), nil, 0o600); err == nil {
			t.Error("it has what others have put there")
		}
		if err := os.WriteFile(filepath.Join(dir, "shared", "socket"), nil, 0o600); err == nil {
			t.Error("it was given a directory that others use")
		}
		if err := os.WriteFile(filepath.Join(dir, "other"), nil, 0o600); err == nil {
			t.Error("it can still write everywhere")
		}
		if syscall.Setuid(0) == nil {
			t.Error("it can become root again")
		}
		return
	}
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	dir, err := os.MkdirTemp("", "evensong-rights")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	state := filepath.Join(dir, "state")
	if err := os.Mkdir(state, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.Mkdir(filepath.Join(dir, "run"), 0o700), os.Mkdir(filepath.Join(dir, "shared"), 0o755),
		os.WriteFile(filepath.Join(dir, "run", "of-root"), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	testtext.WriteFile(t, filepath.Join(state, "number"), "1")
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(self, "-test.run", "^TestTakeRights$", "-test.v")
	cmd.Env = append(os.Environ(), "EVENSONG_TEST_RIGHTS="+dir, "GOCOVERDIR="+dir)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestRootLearnsOfUnreadableFiles(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can read more than the daemon's user")
	}
	dir := t.TempDir()
	var c config.Config
	c.Local.User = "4200017"
	c.TLS.CertFile = filepath.Join(dir, "crt")
	c.TLS.KeyFile = filepath.Join(dir, "key")
	err := errors.Join(os.Chmod(filepath.Dir(dir), 0o755), os.Chmod(dir, 0o755),
		os.WriteFile(c.TLS.CertFile, nil, 0o644), os.WriteFile(c.TLS.KeyFile, nil, 0o600))
	if err != nil {
		t.Fatal(err)
	}
	got := unreadableFiles(&c)
	if len(got) != 1 || got[0].File != c.TLS.KeyFile {
		t.Errorf("with a key of root: %v", got)
	}
	err = os.Chown(c.TLS.KeyFile, 4200017, 0)
	got = unreadableFiles(&c)
	if err != nil || len(got) > 0 {
		t.Errorf("with a key of the user: %v, %v", got, err)
	}
}
