// SPDX-License-Identifier: Apache-2.0

package windows

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"evensong/internal/testing/testtext"
)

// suites are the tests that run under Wine, by package. Some others need Unix sockets, or remove open files.
var suites = []struct{ dir, run string }{
	{"internal/shared/errno", "."},
	{"internal/shared/durable", "."},
	{"internal/server/wal", "Damage$|Repeated|Snapshot|Check"},
	{"internal/admin/history", "."},
	{"internal/server/host", "^Test(KeepData|DamagedData|UnconfirmedTail|RepairOfLostDirectory|RingAndIDRepaired|ThreeAnswers|" +
		"SmallDisk|DiskFilledByOthers|FullDisk|LongLog|DataInMemory|WrongData|RoomDuringSnapshot)"},
	{"internal/server/statedir", "^Test(RingFile|ParentsSynced)"},
	{"cmd/evensong", "TestService"},
	{"internal/testing/e2e/windows", "."},
}

func TestWine(t *testing.T) {
	if os.Getenv("EVENSONG_WINE") == "" {
		t.Skip("EVENSONG_WINE=1 runs the program for Windows under Wine")
	}
	dir := t.TempDir()
	drive, system := startWine(t, dir)
	adaptLibraries(t, dir)
	t.Setenv("GOOS", "windows")
	t.Setenv("GOARCH", "amd64")
	t.Setenv("CGO_ENABLED", "0")
	t.Setenv("EVENSONG_LONG", "all")
	t.Setenv("EVENSONG_E2E_BIN", `C:\evensong.exe`)
	must(t, "go", "build", "-buildvcs=false", "-o", filepath.Join(drive, "evensong.exe"), "evensong/cmd/evensong")
	for _, s := range suites {
		t.Run(s.dir, func(t *testing.T) {
			out := must(t, "go", "test", "-exec=wine", "-vet=off", "-v", "-count=1", "-timeout=6m",
				"-run", s.run, "evensong/"+s.dir)
			results := regexp.MustCompile(`(?m)^--- .*`).FindAllString(out, -1)
			if !strings.Contains(out, "--- PASS") || strings.Contains(out, "--- SKIP") {
				t.Error("tests have not run")
			}
			t.Log("\n" + strings.Join(results, "\n"))
		})
	}
	// Wine keeps no Application log. It prints the events.
	events, _ := os.ReadFile(system)
	for _, want := range []string{`err:eventlog:.*has no flag --no-such-flag`, `trace:eventlog:.*starting the daemon`} {
		if !regexp.MustCompile(want).Match(events) {
			t.Errorf("no event %q in:\n%s", want, events[max(0, len(events)-4000):])
		}
	}
}

// startWine starts a Wine of its own in a directory. It returns drive C, and the file with the output of services.
func startWine(t *testing.T, dir string) (drive, system string) {
	prefix := filepath.Join(dir, "wine")
	t.Setenv("WINEPREFIX", prefix)
	t.Setenv("WINEDEBUG", "-all,+eventlog")
	t.Setenv("WINEDLLOVERRIDES", "mscoree,mshtml,winemenubuilder.exe=") // no downloads, and no entries in the user's menu
	t.Setenv("DISPLAY", "")
	out, err := os.Create(filepath.Join(dir, "system.log"))
	if err == nil {
		defer out.Close()
		err = os.Mkdir(prefix, 0o700)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { // ends only the processes of this prefix
		exec.Command("wineserver", "--kill").Run()
		exec.Command("wineserver", "--wait").Run()
	})
	for _, args := range [][]string{{"wineserver", "--persistent=600"}, {"wine", "cmd", "/c", "exit"}} {
		cmd := exec.Command(args[0], args[1:]...)
		cmd.Stdout, cmd.Stderr = out, out // their children live on, so a pipe would never end
		if err := cmd.Run(); err != nil {
			t.Fatalf("%s: %v; install Debian's package wine", args[0], err)
		}
	}
	drive = filepath.Join(prefix, "drive_c")
	must(t, "x86_64-w64-mingw32-gcc", "-shared", "-o", filepath.Join(drive, "windows/system32/bcryptprimitives.dll"),
		"testdata/prng.c", "-ladvapi32")
	return drive, out.Name()
}

// adaptLibraries makes the go command build for Wine 8. It changes three lines of libraries, and none of ours.
func adaptLibraries(t *testing.T, dir string) {
	std := filepath.Join(must(t, "go", "env", "GOROOT"), "src")
	modules := strings.Split(must(t, "go", "list", "-m", "-f={{.Dir}}"), "\n")
	// An overlay may not replace files of the module cache, so the build uses a copy of x/sys.
	sys := filepath.Join(dir, "sys")
	must(t, "go", "mod", "download", "golang.org/x/sys")
	if err := os.CopyFS(sys, os.DirFS(must(t, "go", "list", "-m", "-f={{.Dir}}", "golang.org/x/sys"))); err != nil {
		t.Fatal(err)
	}
	must(t, "cp", must(t, "go", "env", "GOWORK")+".sum", dir)
	t.Setenv("GOWORK", filepath.Join(dir, "go.work"))
	must(t, append([]string{"go", "work", "init"}, modules...)...)
	must(t, "go", "work", "edit", "-replace=golang.org/x/sys="+sys)

	const ioctl = " = syscall.WSAIoctl(fd.pfd.Sysfd, windows.SIO_UDP_NETRESET"
	replace := map[string]string{}
	for _, edit := range []struct{ path, old, new string }{
		// Wine refuses this option of UDP sockets.
		{std + "/net/fd_windows.go", "err" + ioctl, "_" + ioctl},
		// Wine lacks the call with which os.RemoveAll deletes. Go has another way, for older systems.
		{std + "/internal/syscall/windows/at_windows.go", "var TestDeleteatFallback bool", "var TestDeleteatFallback = true"},
		// Wine's service manager does not run in session 0.
		{sys + "/windows/svc/security.go", "parentProcess.SessionID == 0 && ", ""},
	} {
		source, err := os.ReadFile(edit.path)
		if !strings.Contains(string(source), edit.old) {
			t.Fatalf("%s lacks %q: adapt this test to the library (%v)", edit.path, edit.old, err)
		}
		replace[edit.path] = write(t, dir, filepath.Base(edit.path), strings.Replace(string(source), edit.old, edit.new, 1))
	}
	list, _ := json.Marshal(map[string]any{"Replace": replace})
	t.Setenv("GOFLAGS", "-overlay="+write(t, dir, "overlay.json", string(list)))
}

func write(t *testing.T, dir, name, text string) (path string) {
	path = filepath.Join(dir, name)
	testtext.WriteFile(t, path, text)
	return path
}

// must runs a command, and returns its output.
func must(t *testing.T, args ...string) string {
	t.Helper()
	out, err := exec.Command(args[0], args[1:]...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out))
}
