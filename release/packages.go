// SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"evensong/internal/admin/simui"
)

// imageUser is the user of the daemon in a root file system, which has no other. Images name it by this number.
const imageUser = 4803

// packages writes the deb, the rpm and the root file system for one processor.
func (b *build) packages(t target, program string, extras []entry) error {
	data, err := os.ReadFile(program)
	if err != nil {
		return err
	}
	for _, format := range []string{"deb", "rpm"} {
		if err := b.packageOf(format, t, program, extras); err != nil {
			return fmt.Errorf("%s for %s: %w", format, t, err)
		}
	}
	return b.image("evensong-"+b.version+"-rootfs-"+t.arch+".tar.gz", data, extras)
}

// image writes a root file system with only the daemon, its user, its directories and its licenses.
func (b *build) image(name string, program []byte, extras []entry) error {
	list := []entry{
		{name: "etc/group", data: fmt.Appendf(nil, "root:x:0:\nevensong:x:%d:\n", imageUser), mode: 0o644},
		{name: "etc/passwd", data: fmt.Appendf(nil, "root:x:0:0:root:/:/\nevensong:x:%[1]d:%[1]d:Evensong:/var/lib/evensong:/\n", imageUser), mode: 0o644},
		{name: "run/evensong/", mode: 0o755, owner: imageUser},
		{name: "tmp/", mode: fs.ModeSticky | 0o777},
		{name: "usr/bin/evensong", data: program, mode: 0o755},
		{name: "var/lib/evensong/", mode: 0o755, owner: imageUser},
	}
	for _, e := range extras {
		if e.name == "LICENSE" || e.name == thirdParty {
			e.name = "usr/share/doc/evensong/" + e.name
			list = append(list, e)
		}
	}
	return b.pack(name, list)
}

// A content is a file of a package, as nfpm wants it described.
type content struct {
	Source      string   `json:"src"`
	Destination string   `json:"dst"`
	Type        string   `json:"type,omitempty"`
	Info        fileInfo `json:"file_info"`
}

type fileInfo struct {
	Mode fs.FileMode `json:"mode"`
	Time time.Time   `json:"mtime"`
}

// packageOf writes one package of the daemon.
func (b *build) packageOf(format string, t target, program string, extras []entry) error {
	work := filepath.Join(b.work, "evensong-"+t.arch+"-"+format)
	ours := func(name string) string { return filepath.Join(b.source, "release", "files", name) }
	contents := []content{
		{program, "/usr/bin/evensong", "", fileInfo{0o755, b.time}},
		// After any change of this file, dpkg stops the upgrade of each cluster with a question.
		{ours("evensong.conf"), "/etc/evensong/evensong.conf", "config|noreplace", fileInfo{0o644, b.time}},
		{ours("evensong.service"), "/usr/lib/systemd/system/evensong.service", "", fileInfo{0o644, b.time}},
		// A low number, so that other files win.
		{ours("sysctl.conf"), "/usr/lib/sysctl.d/10-evensong.conf", "", fileInfo{0o644, b.time}},
	}
	var list []entry
	for _, e := range extras {
		switch parts := strings.Split(e.name, "/"); parts[0] {
		case "CHANGELOG.md":
			e.name, e.data = "usr/share/doc/evensong/NEWS.gz", simui.Compress(e.data)
		case "LICENSE":
			list = append(list, b.papers(format, "evensong", e.data)...)
			continue
		case thirdParty:
			e.name = "usr/share/doc/evensong/" + e.name
		case "man":
			e.name, e.data = "usr/share/"+e.name+".gz", simui.Compress(e.data)
		case "completions":
			e.name = completionDirs[format][parts[1]][1:] + parts[2]
		default:
			e.name = "usr/share/evensong/" + e.name
		}
		list = append(list, e)
	}
	more, err := b.contentsOf(list, work)
	if err != nil {
		return err
	}
	contents = append(contents, more...)
	common, err := os.ReadFile(ours("postinst"))
	if err != nil {
		return err
	}
	special, err := os.ReadFile(ours("postinst." + format))
	if err != nil {
		return err
	}
	postinst := filepath.Join(work, "postinst")
	if err := write(postinst, append(common, special...), 0o755); err != nil {
		return err
	}
	return b.nfpm(format, t, work, map[string]any{
		"name": "evensong", "section": "net",
		"description": "ordered group communication for programs on several machines\n" +
			"All members of a group receive the same messages and the same changes of\n" +
			"membership in the same order, also while machines crash and networks split.\n" +
			"The daemons also keep replicated data, and can serve it by etcd's API v3.\n" +
			"This package has the daemon and its tools.",
		"contents": contents,
		"depends":  map[string][]string{"deb": {"passwd"}, "rpm": {"shadow-utils"}}[format],
		"scripts":  map[string]string{"postinstall": postinst, "preremove": ours("prerm." + format), "postremove": ours("postrm." + format)},
		"rpm":      map[string]string{"buildhost": "localhost", "summary": "Ordered group communication for programs on several machines"},
	})
}

// papers are the files that describe a package.
func (b *build) papers(format, name string, license []byte) []entry {
	if format == "deb" {
		return b.debianPapers(name)
	}
	return []entry{{name: "usr/share/doc/" + name + "/copyright", data: license, mode: 0o644}}
}

// contentsOf writes entries to the directory work, and describes them for nfpm.
func (b *build) contentsOf(list []entry, work string) (contents []content, err error) {
	for i, e := range list {
		c := content{e.link, "/" + e.name, "symlink", fileInfo{e.mode, b.time}}
		if e.link == "" {
			c.Source, c.Type = filepath.Join(work, fmt.Sprint(i)), ""
			if err := write(c.Source, e.data, e.mode); err != nil {
				return nil, err
			}
		}
		contents = append(contents, c)
	}
	return contents, nil
}

// nfpm writes the package that a description has, with the version and what all our packages share. The tool nfpm makes
// it, which tools/go.mod pins.
func (b *build) nfpm(format string, t target, work string, description map[string]any) error {
	maps.Copy(description, map[string]any{
		"version": b.version, "version_schema": "none", "arch": t.arch, "platform": t.system, "mtime": b.time,
		"priority": "optional", "license": "Apache-2.0", "maintainer": maintainer,
	})
	text, err := json.Marshal(description)
	if err != nil {
		return err
	}
	if err := write(filepath.Join(work, "package.json"), text, 0o644); err != nil {
		return err
	}
	dir := b.packageDir(t)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	cmd := exec.Command("go", "tool", "-modfile=tools/go.mod", "nfpm", "package", "--config", filepath.Join(work, "package.json"), "--packager", format, "--target", dir)
	cmd.Dir = b.source
	cmd.Env = append(cmd.Environ(), "GOWORK=off") // a workspace refuses -modfile
	if text, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("nfpm: %w: %s", err, text)
	}
	return nil
}

// packageDir is the directory for the packages of t. Packages for amd64 stand beside the archives, the others in a
// directory of their own: there "apt install ./evensong_*.deb" finds one file.
func (b *build) packageDir(t target) string {
	if t.arch == "amd64" {
		return b.out
	}
	return filepath.Join(b.out, t.arch)
}

// completionDirs are the directories where shells look, by format and shell.
var completionDirs = map[string]map[string]string{
	"deb": {
		"bash": "/usr/share/bash-completion/completions/",
		"fish": "/usr/share/fish/vendor_completions.d/",
		"zsh":  "/usr/share/zsh/vendor-completions/",
	},
	"rpm": {
		"bash": "/usr/share/bash-completion/completions/",
		"fish": "/usr/share/fish/vendor_completions.d/",
		"zsh":  "/usr/share/zsh/site-functions/",
	},
}
