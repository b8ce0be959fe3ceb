// SPDX-License-Identifier: Apache-2.0

package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"evensong/internal/admin/simui"
)

// maintainer is a placeholder: Debian requires a mail address, and the project has none.
const maintainer = "Evensong maintainers <evensong@example.org>"

const copyright = `Format: https://www.debian.org/doc/packaging-manuals/copyright-format/1.0/
Upstream-Name: Evensong
Comment: The program evensong contains other software. Its licenses are in
 /usr/share/doc/evensong/` + thirdParty + `.

Files: *
Copyright: The Evensong authors
License: Apache-2.0
 The full text is in /usr/share/common-licenses/Apache-2.0.
`

// overrides tell lintian where a package departs from Debian's habits on purpose.
var overrides = map[string]string{
	"evensong": "# The same program runs in an empty container image.\nevensong: statically-linked-binary *usr/bin/evensong*\n",
	"libevensong": "# One package has the library and its headers.\n" +
		"libevensong: package-name-doesnt-match-sonames *\nlibevensong: link-to-shared-library-in-wrong-package *\n",
}

// debianPapers are the files that Debian's policy requires of each package.
func (b *build) debianPapers(name string) []entry {
	changelog := fmt.Appendf(nil, "%s (%s) unstable; urgency=medium\n\n  * Build commit %.12s.\n\n -- %s  %s\n",
		name, b.version, b.commit, maintainer, b.time.Format(time.RFC1123Z))
	return []entry{
		{name: "usr/share/doc/" + name + "/changelog.gz", data: simui.Compress(changelog), mode: 0o644},
		{name: "usr/share/doc/" + name + "/copyright", data: []byte(copyright), mode: 0o644},
		{name: "usr/share/lintian/overrides/" + name, data: []byte(overrides[name]), mode: 0o644},
	}
}

// A deb is an ar archive, whose second member has the control files (deb(5)). These are offsets in it.
const (
	controlHeader = 8 + 60 + 4 // after the magic number and the member debian-binary
	controlSize   = controlHeader + 48
	controlData   = controlHeader + 60
)

// addControl adds a control file to a deb. nfpm has no setting for shlibs.
func addControl(path, name, text string) error {
	deb, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	if len(deb) < controlData || !bytes.HasPrefix(deb[controlHeader:], []byte("control.tar.gz")) {
		return fmt.Errorf("%s has no control.tar.gz", path)
	}
	size, err := strconv.Atoi(strings.TrimSpace(string(deb[controlSize:][:10])))
	if err != nil {
		return err
	}
	control, err := prepend(deb[controlData:][:size], name, text)
	if err != nil {
		return err
	}
	copy(deb[controlSize:], fmt.Sprintf("%-10d", len(control)))
	padding := []byte("\n")[:len(control)%2]
	return write(path, slices.Concat(deb[:controlData], control, padding, deb[controlData+size+size%2:]), 0o644)
}

// prepend puts a file at the start of a compressed tar archive, with the time and mode of its first file.
func prepend(archive []byte, name, text string) ([]byte, error) {
	z, err := gzip.NewReader(bytes.NewReader(archive))
	if err != nil {
		return nil, err
	}
	old, err := io.ReadAll(z)
	if err != nil {
		return nil, err
	}
	h, err := tar.NewReader(bytes.NewReader(old)).Next()
	if err != nil {
		return nil, err
	}
	h.Name, h.Size = "./"+name, int64(len(text))
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	if err := w.WriteHeader(h); err != nil {
		return nil, err
	}
	if _, err := io.WriteString(w, text); err != nil {
		return nil, err
	}
	err = w.Flush()
	return simui.Compress(append(out.Bytes(), old...)), err
}
