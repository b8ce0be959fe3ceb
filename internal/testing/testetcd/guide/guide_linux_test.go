// SPDX-License-Identifier: Apache-2.0

package guide

import (
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testetcd/cluster"
	"evensong/internal/testing/testetcd/outside"
	"evensong/internal/testing/testtext"
)

func TestMain(m *testing.M) { cluster.Main(m) }

// A section has the commands below one heading.
type section struct{ title, script string }

// block matches a fenced block with its language and its lines, or an indented block.
var block = regexp.MustCompile("(?ms)^ *```(\\w*)\n(.*?)^ *```$|^\n((?: {4}[^\n]*\n)+)")

// sections returns the commands of a page. Each block but those in Go has commands, so an author can forget no mark.
func sections(page string) (all []section, err error) {
	for text := range strings.SplitSeq(page, "\n## ") {
		title, _, _ := strings.Cut(text, "\n")
		script := ""
		for _, m := range block.FindAllStringSubmatch(text, -1) {
			switch language := m[1]; language {
			case "go": // repolint compares it with its source
			case "", "sh":
				script += m[2] + strings.ReplaceAll("\n"+m[3], "\n    ", "\n")[1:]
			default:
				return nil, fmt.Errorf("%s: the test cannot run a block in %s", title, language)
			}
		}
		if script != "" {
			all = append(all, section{title, script})
		}
	}
	return all, nil
}

func TestSections(t *testing.T) {
	const page = "# A\n\n## B\n\n    one\n      two\n\ntext\n\n```go\n\n    code\n```\n\n```sh\nthree\n```\n\n## C\n\n    four\n"
	got, err := sections(page)
	if err != nil || !slices.Equal(got, []section{{"B", "one\n  two\nthree\n"}, {"C", "four\n"}}) {
		t.Errorf("got %q, %v", got, err)
	}
	_, err = sections(page + "\n```yaml\na: b\n```\n")
	if err == nil {
		t.Error("a block that the test cannot run passes")
	}
}

// home returns a reader's directory, with the programs and the certificates that testdata/host.sh needs.
func home(t *testing.T) string {
	dir := t.TempDir()
	outside.Check(t, os.Mkdir(dir+"/bin", 0o755))
	programs := map[string]string{"evensong": testcluster.MustProgram(t)}
	for name, tool := range map[string]string{"etcd": "server", "etcdctl": "etcdctl", "etcdutl": "etcdutl"} {
		build := exec.Command("go", "tool", "-n", tool)
		build.Stderr = t.Output()
		path, err := build.Output()
		outside.Check(t, err)
		programs[name] = strings.TrimSpace(string(path))
	}
	for name, path := range programs {
		outside.Run(t, exec.Command("cp", path, filepath.Join(dir, "bin", name)))
	}
	ca := testcert.New(t)
	ca.Sign(func(c *x509.Certificate) { c.IPAddresses = []net.IP{net.IPv4(10, 0, 0, 9)} }).Files(t, dir, "etcd")
	ca.Sign(func(c *x509.Certificate) { c.IPAddresses = []net.IP{net.IPv4(10, 0, 0, 1)} }).Files(t, dir, "server")
	ca.Named("client").Files(t, dir, "client")
	outside.Check(t, os.WriteFile(dir+"/ca.pem", ca.PEM, 0o644))
	return dir
}

func TestCommands(t *testing.T) {
	page := testtext.ReadFile(t, "../../../../docs/coming-from-etcd.md")
	all, err := sections(string(page))
	outside.Check(t, err)
	if len(all) == 0 {
		t.Fatal("the page has no commands")
	}
	host := testtext.ReadFile(t, "testdata/host.sh")
	namespaces := []string{"--net", "--mount", "--pid", "--kill-child"}
	if os.Geteuid() != 0 {
		namespaces = append(namespaces, "--map-root-user")
	}
	dir := home(t)
	for _, s := range all {
		t.Run(s.title, func(t *testing.T) {
			outside.Check(t, os.WriteFile(dir+"/commands", []byte(s.script), 0o644))
			cmd := exec.Command("unshare", append(namespaces, "bash", "-c", string(host))...)
			cmd.Dir = dir
			cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
			t.Log(outside.Run(t, cmd))
		})
	}
}
