// SPDX-License-Identifier: Apache-2.0

package test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	compose "github.com/compose-spec/compose-go/v2/types"
)

// project plays the parts of Docker that the Compose file relies on.
type project struct {
	*compose.Project
	t       *testing.T
	image   *image
	net     *network
	volumes map[string]string // directories by name
}

// up starts all services at new addresses, and returns their containers.
func (p *project) up() (all []*container) {
	aliases := map[string][]string{}
	for _, name := range p.ServiceNames() {
		service := p.Services[name]
		c := p.net.run(p.spec(&service))
		for _, alias := range service.Networks["default"].Aliases {
			aliases[alias] = append(aliases[alias], c.addr)
			p.net.publish(alias, aliases[alias])
		}
		all = append(all, c)
	}
	return all
}

func (p *project) spec(service *compose.ServiceConfig) spec {
	im := p.image
	s := spec{Root: im.root, Hostname: service.Hostname, ReadOnly: service.ReadOnly, UID: im.uid, GID: im.gid,
		Env: slices.Clone(im.env), Args: slices.Concat(im.entrypoint, im.cmd)}
	for name, value := range service.Environment {
		s.Env = append(s.Env, name+"="+*value)
	}
	for _, v := range service.Volumes {
		if p.volumes[v.Source] == "" { // a new volume gets the owner and the mode of the image's directory
			var info syscall.Stat_t
			check(p.t, syscall.Stat(im.root+v.Target, &info))
			p.volumes[v.Source] = directory(p.t, int(info.Uid), int(info.Gid), fs.FileMode(info.Mode).Perm())
		}
		s.Mounts = append(s.Mounts, mount{p.volumes[v.Source], v.Target, v.ReadOnly})
	}
	for _, entry := range service.Tmpfs {
		target, options, _ := strings.Cut(entry, ":")
		dir := p.t.TempDir()
		check(p.t, syscall.Mount("tmpfs", dir, "tmpfs", 0, "mode=755,"+options))
		p.t.Cleanup(func() { check(p.t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
		s.Mounts = append(s.Mounts, mount{Source: dir, Target: target})
	}
	for _, secret := range service.Secrets {
		s.Mounts = append(s.Mounts, mount{p.Secrets[secret.Source].File, "/run/secrets/" + secret.Source, true})
	}
	return s
}

// The services form a cluster, and keep its data from "docker compose down" to "docker compose up". The second
// start opens the port for etcd's clients.
func TestCompose(t *testing.T) {
	t.Parallel()
	im, dir := build(t), t.TempDir()
	file, err := parseCompose(t, read(t, "../compose.yaml"), dir)
	check(t, err)
	for path, text := range map[string]string{dir + "/cluster.key": newKey(t, im), dir + "/passwords": newPasswords(t, im)} {
		check(t, errors.Join(os.WriteFile(path, []byte(text), 0o640), os.Chown(path, 0, im.gid))) // as the manual says
	}
	p := &project{file, t, im, newNetwork(t, "options ndots:0\n"), map[string]string{}}

	all := p.up()
	all[0].shows("evensong kv put limits/eu 100", 0)
	all[0].shows("evensong status", 0, "complete at a b c", "encryption with the key")
	wantNoEtcd(t, all[0])
	wantPasswordForData(t, im, all[1].addr)
	for _, c := range all {
		c.stop(syscall.SIGTERM)
	}
	p.Project, err = parseCompose(t, strings.Replace(read(t, "../compose.yaml"), "#"+etcdVariable, etcdVariable, 1), dir)
	check(t, err)
	all = p.up()
	for _, c := range all {
		c.shows(strings.Join(p.Services[c.spec.Hostname].HealthCheck.Test[1:], " "), 0)
		c.shows("evensong kv get limits/eu", 0, "100")
	}
	all[2].shows("evensong members", 0, fmt.Sprintf("a - %s:4803", all[0].addr), "!differ")
	all[2].shows("evensong doctor", 0, "c a ")
	wantEtcd(t, all)

	health := strings.Join(p.Services["a"].HealthCheck.Test[1:], " ")
	all[2].stop(syscall.SIGTERM)
	all[0].shows(health, 0, "not complete at c")
	all[1].stop(syscall.SIGTERM)
	all[0].shows(health, 1, "updates are waiting")
}
