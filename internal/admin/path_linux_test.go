// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"evensong/internal/testing/testtext"
)

// TestDirOfDaemonUser: only the owner of the system's directory looks for sockets there. Other users learn who the
// owner is.
func TestDirOfDaemonUser(t *testing.T) {
	if system := os.Getenv("EVENSONG_TEST_DIR"); system != "" {
		_, _ = os.Stdout.WriteString("dir=" + dir("", system) + "\n")
		_, _ = os.Stdout.WriteString("missing=" + missing("", system).Error() + "\n")
		_, _ = os.Stdout.WriteString("closed=" + missing(system, system).Error() + "\n")
		c := NewClient(filepath.Join(system, "a-4803.admin"), DialOptions{})
		_, err := c.Status(t.Context())
		_, _ = os.Stdout.WriteString("dial=" + err.Error() + "\n")
		return
	}
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	base, err := os.MkdirTemp("", "evensong-dir")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(base)
	system, copied := filepath.Join(base, "run"), filepath.Join(base, "test")
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	program := testtext.ReadFile(t, self) // the test itself is in a directory of root
	for _, err := range []error{os.Chmod(base, 0o755), os.Mkdir(system, 0o700), os.Chown(system, 65534, 65534), os.WriteFile(copied, program, 0o755)} {
		if err != nil {
			t.Fatal(err)
		}
	}
	_, id, _ := strings.Cut(ofUser(system), "(")
	for uid, want := range map[uint32][]string{
		0:     {"dir=" + system, "dial=no daemon answers"},
		65534: {"dir=" + system, "dial=no daemon answers"},
		// The reason for the missing sockets, with advice: they belong to another user.
		65533: {"dir=" + filepath.Join(os.TempDir(), "evensong-65533"),
			"missing=no admin socket in " + filepath.Join(os.TempDir(), "evensong-65533") + "; the sockets of other users' daemons are in ", system + " (" + id + "; only a daemon's user and root can use its admin socket",
			"closed=this user cannot read the directory of admin sockets " + system + " (" + id,
			"dial=this user cannot open the admin socket " + filepath.Join(system, "a-4803.admin") + " (" + id},
	} {
		cmd := exec.Command(copied, "-test.run", "^TestDirOfDaemonUser$", "-test.v")
		cmd.Dir, cmd.Env = "/", []string{"EVENSONG_TEST_DIR=" + system, "TMPDIR=" + os.TempDir()}
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: uid}}
		out, err := cmd.CombinedOutput()
		for _, w := range want {
			if err != nil || !strings.Contains(string(out), w) {
				t.Errorf("user %d: %v, want %s\n%s", uid, err, w, out)
			}
		}
	}
}

// TestMissingForRoot: root may use the sockets of all users, and learns how.
func TestMissingForRoot(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	t.Setenv("TMPDIR", t.TempDir())
	theirs := filepath.Join(os.TempDir(), "evensong-65534")
	if err := errors.Join(os.Mkdir(theirs, 0o700), os.Chown(theirs, 65534, 65534)); err != nil {
		t.Fatal(err)
	}
	err := missing("", filepath.Join(os.TempDir(), "run"))
	if errors.Is(err, ErrNotOwner) || !strings.Contains(err.Error(), "--runtime-dir "+theirs) {
		t.Error(err)
	}
}

// On macOS, TMPDIR ends with a slash.
func TestOpenDirIsRefusedInEachSpelling(t *testing.T) {
	base := t.TempDir()
	open := filepath.Join(base, "evensong-7")
	err := errors.Join(os.Mkdir(open, 0o700), os.Chmod(open, 0o777))
	if err != nil {
		t.Fatal(err)
	}
	for _, end := range []string{"", "/", "//", "/."} {
		t.Setenv("TMPDIR", base+end)
		for _, path := range []string{open, base + end + "/evensong-7/"} {
			err = MakeDir(path)
			if err == nil || !strings.Contains(err.Error(), "other users can change") {
				t.Errorf("%s in %s: %v", path, base+end, err)
			}
		}
	}
}
