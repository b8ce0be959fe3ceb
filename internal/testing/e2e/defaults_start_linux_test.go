// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"evensong/internal/server/seal"
	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testcluster"
)

// Paths on each host of an installation.
const (
	confPath = "/etc/evensong/evensong.conf"
	keyPath  = "/etc/cluster.key"
)

// An installation is the hosts of a row of the table defaults, and starts their daemons.
type installation struct {
	*cluster
	settings  []string // the way to start comes first
	authority *testcert.Authority
}

// spellings has each setting of the table in a file, as flags, and as fields for the embedder.
var spellings = map[string]struct {
	file   string
	flags  string
	fields map[string]any
}{
	"dir":    {"", "--state-dir /state", map[string]any{"StateDir": "/state"}},
	"memory": {"DataDurability = memory", "--data-durability memory", map[string]any{"DataInMemory": true}},
	"key":    {"ClusterKeyFile = " + keyPath, "--cluster-key-file " + keyPath, map[string]any{"ClusterKeyFile": keyPath}},
	"etcd":   {`EtcdListen = ":2379"`, "--etcd-listen :2379", map[string]any{"EtcdListen": ":2379"}},
	"listen": {fields: map[string]any{"Listen": []string{"0.0.0.0:4803"}}},
	"bind":   {fields: map[string]any{"Bind": "0.0.0.0:4803"}},
	"tls": {
		"TLSCertificate = /etc/daemon.crt\nTLSKey = /etc/daemon.key\nTLSClientCA = /etc/ca.crt\nTLSRequired = false",
		"--tls-certificate /etc/daemon.crt --tls-key /etc/daemon.key --tls-client-ca /etc/ca.crt --tls-required false",
		map[string]any{"Certificates": "/etc"},
	},
}

// buildEmbedder builds that program on the file system of the hosts, so that each can have a link to it.
func buildEmbedder(t *testing.T) string {
	path := filepath.Join(os.TempDir(), testcluster.NewName())
	t.Cleanup(func() { os.Remove(path) })
	if err := testcluster.Build(t.Context(), ".", path, "./testdata/embedder"); err != nil {
		t.Fatal(err)
	}
	return path
}

func newInstallation(t *testing.T, settings []string, embedder string) *installation {
	s := &installation{newHosts(t, 3, "# %s"), settings, testcert.New(t)}
	key := seal.Format(seal.Draw())
	for _, d := range s.daemons {
		s.net.check(os.Remove(filepath.Join(d.root, confPath)))
		d.write(keyPath, key)
		s.authority.File(filepath.Join(d.root, "etc"))
		s.authority.Sign(nil).Files(t, filepath.Join(d.root, "etc"), "daemon")
		program := filepath.Join(d.root, "embedder")
		s.net.check(os.Link(embedder, program))
		t.Cleanup(func() { os.Remove(program) }) // the remains of a failed test do not need it
	}
	return s
}

func (s *installation) has(setting string) bool { return slices.Contains(s.settings, setting) }

// members returns the daemons of the cluster.
func (s *installation) members() []*daemon {
	if s.has("alone") {
		return s.daemons[:secondHost]
	}
	return s.daemons[:strangerHost]
}

// start starts the cluster, and waits for its data.
func (s *installation) start() {
	for _, d := range s.members() {
		line, env := s.command(d)
		s.launch(d, line, env)
	}
	s.until("the data", func() bool { return isRead(s.ask(readNote, firstHost, s.socket())) })
}

// launch runs a program of a host in place of its daemon.
func (s *installation) launch(d *daemon, line, env []string) {
	d.life.Add(1)
	cmd := testcluster.Command(s.net.In(d.i, append([]string{"chroot", d.root}, line...)...))
	cmd.Env = append(env, "PATH="+os.Getenv("PATH"))
	var err error
	d.proc, err = testcluster.Start(cmd, d.log())
	s.net.check(err)
}

// command writes the file of a daemon, and returns its command line and its variables.
func (s *installation) command(d *daemon) (line, env []string) {
	var names, hosts []string
	file := "Spread_Segment unicast {\n"
	for _, m := range s.members() {
		names = append(names, m.name)
		file += m.name + " " + m.addr() + "\n"
		if !s.has("alone") {
			hosts = append(hosts, m.addr())
		}
	}
	file += "}\n"
	flags := "--name " + d.name + " --data-voters d1"
	if hosts != nil {
		flags += " --peer " + strings.Join(hosts, ",")
	}
	fields := map[string]any{"Name": d.name, "Voters": names, "PeerHosts": hosts, "Unix": []string{"/tmp/4803"}}
	for _, name := range s.settings[1:] {
		file += spellings[name].file + "\n"
		flags += " " + spellings[name].flags
		maps.Copy(fields, spellings[name].fields)
	}
	switch s.settings[0] {
	case "file":
		d.write(confPath, file)
		line = []string{"/evensong", "serve", "-c", confPath}
		if s.has("dir") {
			line = append(line, "--state-dir", "/state")
		}
		return line, nil
	case "flags":
		return strings.Fields("/evensong serve " + flags), nil
	case "package":
		return s.service(d)
	case "dev":
		return []string{"/evensong", "dev"}, nil
	case "Load":
		d.write(confPath, file)
		fields = map[string]any{"File": confPath, "StateDir": fields["StateDir"]}
	}
	text, err := json.Marshal(fields)
	s.net.check(err)
	return []string{"/embedder", string(text)}, nil
}

// service installs the package's file, and returns the command line and the variables of its service.
func (s *installation) service(d *daemon) (line, env []string) {
	read := func(name string) string {
		text, err := os.ReadFile("../../../release/files/" + name)
		s.net.check(err)
		return string(text)
	}
	d.write(confPath, read("evensong.conf"))
	unit := read("evensong.service")
	for _, match := range regexp.MustCompile(`(?m)^Environment=(.*)`).FindAllStringSubmatch(unit, -1) {
		env = append(env, strings.Fields(match[1])...)
	}
	return strings.Fields(regexp.MustCompile(`(?m)^ExecStart=/usr/bin(.*)`).FindStringSubmatch(unit)[1]), env
}
