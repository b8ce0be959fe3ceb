// SPDX-License-Identifier: Apache-2.0

package python_test

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"evensong/internal/testing/interop"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testtext"
)

// command runs a program and returns its output. It must succeed.
func command(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := interop.Command(t, name, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %q: %v\n%s", name, args, err, out)
	}
	return string(out)
}

// checkout copies the files of the package to a new repository and commits them there, so that the installation uses
// this source, committed or not.
func checkout(t *testing.T) string {
	t.Helper()
	top := t.TempDir()
	if err := os.CopyFS(filepath.Join(top, "clients/python/evensong"), os.DirFS("evensong")); err != nil {
		t.Fatal(err)
	}
	for _, file := range []string{
		"LICENSE", "clients/python/README.md", "clients/python/build_backend.py", "clients/python/pyproject.toml",
	} {
		data := testtext.ReadFile(t, filepath.Join("../..", file))
		to := filepath.Join(top, file)
		if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
			t.Fatal(err)
		}
		testtext.WriteFile(t, to, data)
	}
	return top
}

// TestInstall: pip installs the package from a git URL into a fresh environment, without a package index. Then the
// example runs with it.
func TestInstall(t *testing.T) {
	testlong.Test(t, "pip and git")
	py := interpreter(t)
	for _, args := range [][]string{{py, "-c", "import pip, venv"}, {"git", "--version"}} {
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Skipf("this machine lacks %q: %v\n%s", args, err, out)
		}
	}
	top, env := checkout(t), t.TempDir()
	command(t, "git", "-C", top, "init", "-q")
	command(t, "git", "-C", top, "add", ".")
	command(t, "git", "-C", top, "-c", "user.name=test", "-c", "user.email=test@localhost", "-c", "commit.gpgsign=false", "commit", "-qm", "test")
	command(t, py, "-m", "venv", "--without-pip", env)
	inside := filepath.Join(env, "bin", "python")
	// --isolated keeps the settings of this machine out.
	command(t, py, "-m", "pip", "--isolated", "--python", inside, "install", "--no-compile", "--no-index", "--no-cache-dir", "--disable-pip-version-check",
		"git+file://"+top+"#subdirectory=clients/python")
	if typed := command(t, inside, "-I", "-c", "import evensong, os; print(os.path.exists(os.path.join(os.path.dirname(evensong.__file__), 'py.typed')))"); typed != "True\n" {
		t.Errorf("py.typed is installed: %s", typed)
	}

	// Away from the checkout the example has only the installed package.
	example := testtext.ReadFile(t, "../../examples/simple/simple.py")
	alone := testtext.TempFile(t, "simple.py", example)
	_, addrs := interop.Cluster(t, 1)
	cmd := interop.Command(t, inside, alone, addrs[0])
	cmd.Stdin = strings.NewReader("good evening\n")
	if out, err := cmd.CombinedOutput(); err != nil || !bytes.Contains(out, []byte("good evening")) {
		t.Errorf("%v\n%s", err, out)
	}

	// An editable install follows the checkout.
	command(t, py, "-m", "pip", "--isolated", "--python", inside, "install", "--no-index", "--no-cache-dir",
		"--disable-pip-version-check", "-e", filepath.Join(top, "clients/python"))
	edited := filepath.Join(top, "clients/python/evensong/_version.py")
	testtext.WriteFile(t, edited, "__version__ = 'edited'\n")
	if got := command(t, inside, "-I", "-c", "import evensong; print(evensong.__version__)"); got != "edited\n" {
		t.Errorf("the editable install has the version %q", got)
	}
}

// TestWholePackage: a copy of the folder, the wheel and the source archive each have the whole package.
func TestWholePackage(t *testing.T) {
	testlong.Test(t, "many Python processes")
	py, beside, dist := interpreter(t), t.TempDir(), t.TempDir()
	if err := os.CopyFS(filepath.Join(beside, "evensong"), os.DirFS("evensong")); err != nil {
		t.Fatal(err)
	}
	built := strings.Fields(command(t, py, "-B", "-S", "build_backend.py", dist))
	wheel, archive := filepath.Join(dist, built[0]), filepath.Join(dist, built[1])
	command(t, py, "-S", "-m", "tarfile", "-e", archive, dist)
	const program = "import sys; sys.path.insert(0, sys.argv[1]); import evensong; " +
		"print(evensong.Space, evensong.__file__)"
	for _, path := range []string{beside, wheel, strings.TrimSuffix(archive, ".tar.gz")} {
		got := command(t, py, "-I", "-S", "-B", "-c", program, path)
		if !strings.HasPrefix(got, "<class 'evensong.Space'> "+path) {
			t.Errorf("%s: %s", path, got)
		}
	}
}

// TestSameBytes: two checkouts build the same wheel and the same source archive.
func TestSameBytes(t *testing.T) {
	py := interpreter(t)
	var built [2]map[string][]byte
	for i := range built {
		out := filepath.Join(t.TempDir(), "dist")
		built[i] = map[string][]byte{}
		for _, name := range strings.Fields(command(t, py, filepath.Join(checkout(t), "clients/python/build_backend.py"), out)) {
			data := testtext.ReadFile(t, filepath.Join(out, name))
			built[i][name] = data
		}
	}
	if len(built[0]) != 2 {
		t.Errorf("built %d files, want 2", len(built[0]))
	}
	for name, data := range built[0] {
		if !bytes.Equal(data, built[1][name]) {
			t.Errorf("%s differs", name)
		}
	}
}
