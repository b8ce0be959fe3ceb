// SPDX-License-Identifier: Apache-2.0

//go:build unix

package main

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"evensong/daemon"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testtext"
)

// script runs shell commands in dir, and returns their output.
func script(t *testing.T, dir, commands string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", append([]string{"-ec", commands, "sh"}, args...)...)
	cmd.Dir, cmd.WaitDelay = dir, time.Second
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", commands, err, out)
	}
	return strings.TrimSpace(string(out))
}

// commands returns the blocks of commands below a heading of a page of the manual.
func commands(t *testing.T, name, heading string, want int) []string {
	_, section, _ := strings.Cut(string(testtext.ReadFile(t, "../docs/"+name)), heading)
	section, _, _ = strings.Cut(section, "\n## ")
	blocks := regexp.MustCompile(`(?m)(^    .*\n)+`).FindAllString(section, -1)
	if len(blocks) != want {
		t.Fatalf("%s has %d blocks of commands below %q, want %d", name, len(blocks), heading, want)
	}
	for i, block := range blocks {
		blocks[i] = strings.ReplaceAll("\n"+block, "\n    ", "\n")
	}
	return blocks
}

// commitAll makes dir a repository with the files of source, committed or not. The user's settings of git do not apply.
func commitAll(t *testing.T, dir, source string) {
	t.Helper()
	_, err := exec.LookPath("git")
	if err != nil {
		t.Skip("It needs git: ", err)
	}
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	t.Setenv("GIT_CONFIG_SYSTEM", os.DevNull)
	script(t, source, `git init -q -b main "$1"; git --git-dir="$1/.git" --work-tree=. add -A; cd "$1"
		git -c user.name=test -c user.email=test@example.org commit -qm source; git reset -q --hard`, dir)
}

// TestFetch: a module outside the checkout gets Evensong by the commands of the manual, in both ways, and runs the
// counter. The forge is a directory, and the proxy for other modules is the module cache.
func TestFetch(t *testing.T) {
	if os.Getenv("EVENSONG_FETCH") != "all" {
		testlong.Test(t, "git, and long builds")
	}
	const host, version = "forge.test/team", "0.2.0"
	ways := commands(t, "client-go.md", "## Depend on Evensong", 2)
	atForge := strings.NewReplacer("HOST/PATH", host+"/copy.git", "HOST/evensong.git", host+"/evensong.git")
	ports := []string{ // the same two ways for the module etcdapi
		"go mod edit -require evensong/etcdapi@v0.0.0 -replace evensong/etcdapi=" + host + "/evensong.git/etcdapi@v" +
			version + "; go get evensong/etcdapi@v0.0.0",
		"go get " + host + "/copy.git/etcdapi@v" + version,
	}
	cache := download(t)
	forge, dist, bin := t.TempDir(), t.TempDir(), t.TempDir()
	source := filepath.Join(forge, "evensong")
	commitAll(t, source, "..")
	t.Chdir(source)
	script(t, source, `git tag "$1"; git tag "etcdapi/$1"`, "v"+version)
	err := moduleCopy(dist, host+"/copy.git", version)
	if err != nil {
		t.Fatal(err)
	}
	script(t, forge, `git init -q --bare copy; git -C "$1"/*.git push -q --tags "$PWD/copy"`, dist)
	for name, value := range map[string]string{
		"GIT_CONFIG_COUNT": "1", "GIT_CONFIG_KEY_0": "url.file://" + forge + ".insteadOf", "GIT_CONFIG_VALUE_0": "https://" + host,
		"GIT_ALLOW_PROTOCOL": "https:file", // the go command must not try ssh
		"GOPROXY":            "file://" + cache + "/cache/download", "GONOPROXY": host, "GOSUMDB": "off", "GOMODCACHE": t.TempDir(),
		"GOFLAGS": "-modcacherw -trimpath", "GOWORK": "off", "GOBIN": bin, "CGO_ENABLED": "0",
	} {
		t.Setenv(name, value)
	}
	for i, module := range []string{ownModule, host + "/copy.git"} {
		dir := t.TempDir()
		script(t, dir, `go mod init app; sed "s#\"evensong/#\"$2/#" "$1/examples/counter/main.go" >main.go
			`+atForge.Replace(ways[i])+`go build -o counter .`, source, module)
		count(t, filepath.Join(dir, "counter"))
		checkNoEtcd(t, dir)
		script(t, dir, `printf 'package main\nimport _ "%s/etcdapi"\n' "$1" >port.go
			`+ports[i]+`; go list -deps .`, module)
	}
	script(t, bin, `go install "$1/examples/counter@latest"`, host+"/copy.git")
	count(t, filepath.Join(bin, "counter"))
	if os.Getenv("EVENSONG_FETCH") != "all" { // compiling the daemon again takes a minute, so only plan it
		script(t, bin, `go install -n "$1/cmd/evensong@latest"`, host+"/copy.git")
	} else if got := script(t, bin, `go install "$1/cmd/evensong@latest"; ./evensong version`, host+"/copy.git"); !strings.Contains(got, "evensong v"+version) {
		t.Errorf("the installed program says %q, want version %s", got, version)
	}
}

// download fills the module cache with the dependencies of each module, and returns its directory.
func download(t *testing.T) string {
	t.Helper()
	return script(t, "..", `for m; do GOWORK=off go mod download -C "$m" >/dev/null 2>&1; done; go env GOMODCACHE`,
		modules...)
}

// checkNoEtcd requires that the module in dir has no version of gRPC or etcd forced on it.
func checkNoEtcd(t *testing.T, dir string) {
	t.Helper()
	graph := script(t, dir, `GOWORK=off go mod graph`)
	if found := regexp.MustCompile(`(?m)^.*(grpc|etcd).*$`).FindAllString(graph, -1); found != nil {
		t.Errorf("a program that imports our libraries requires:\n%s", strings.Join(found, "\n"))
	}
}

// TestLibrariesRequireNoEtcd: a requirement raises versions in each dependent program, linked or not, and the client of
// etcd 3.6 does not compile with the API module of 3.7.
func TestLibrariesRequireNoEtcd(t *testing.T) {
	checkout, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("GOWORK", "off")
	dir := t.TempDir()
	linked := script(t, dir, `go mod init app 2>/dev/null; cp "$1/go.sum" .
		go mod edit -require evensong@v0.0.0 -replace "evensong=$1"
		echo package app >app.go
		printf 'import _ "evensong/%s"\n' daemon client vsync replicated evensongtest >>app.go
		go list -mod=mod -deps .`, checkout)
	if !strings.Contains(linked, "evensong/daemon") || strings.Contains(linked, "grpc") {
		t.Errorf("want the daemon without gRPC, got the packages:\n%s", linked)
	}
	checkNoEtcd(t, dir)
}

// TestModulesStandAlone: in the workspace, a module can use the requirements of another one. Its users cannot.
func TestModulesStandAlone(t *testing.T) {
	testlong.Test(t, "many runs of the go command")
	joined := strings.Fields(script(t, "..", `go list -m`))
	if len(joined) != len(modules) {
		t.Errorf("go.work has the modules %q, but a copy gets only %q", joined, modules)
	}
	for _, dir := range modules {
		script(t, filepath.Join("..", dir), `GOWORK=off go list -deps -test ./... >/dev/null`)
	}
}

// count requires that the counter counts a line at a new daemon.
func count(t *testing.T, counter string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	d := testdaemon.OnSockets(t).Start(daemon.Config{Name: "a"})
	cmd := exec.CommandContext(ctx, counter, d.ListenAddrs()[0].String(), "ann")
	cmd.Stdin, cmd.Stderr = strings.NewReader("a line\n"), t.Output()
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { cancel(); _ = cmd.Wait() }()
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if lines.Text() == "total: 1" {
			return
		}
	}
	t.Errorf("%s did not count the line", counter)
}

func TestModuleCopyMistakes(t *testing.T) {
	source := filepath.Join(t.TempDir(), "source")
	commitAll(t, source, fill(t, t.TempDir(), folder{
		"go.mod": "module evensong\n", "etcdapi/go.mod": "module a\n", "cmd/evensong/go.mod": "module b\n",
	}))
	t.Chdir(source)
	for _, c := range []struct{ module, version, want string }{
		{"evensong", "0.2.0", "write it like example.org"},
		{"https://example.org/a", "0.2.0", "without https://"},
		{"example.org/a/", "0.2.0", "write it like example.org"},
		{"example.org/a", "", "write it like 0.1.0"},
		{"example.org/a", "2.0.0", "below 2.0.0"},
		{"example.org/a", "0.02.0", "no version for a module"},
		{"example.org/a", "0.2", "write it like 0.1.0"},
		{"example.org/a", "0.2.0-rc1", ""},
		{"example.org/b", "0.2.0-rc1", "evensong-v0.2.0-rc1.git exists"},
	} {
		if err := moduleCopy("", c.module, c.version); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("-module %q -version %q: %v, want %q", c.module, c.version, err, c.want)
		}
	}
}
