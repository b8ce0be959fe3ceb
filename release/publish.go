// SPDX-License-Identifier: Apache-2.0

package main

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// sumsFile lists the files of a release, as "sha256sum -c" reads them.
const sumsFile = "SHA256SUMS"

// sumLine matches the lines that publish writes to sumsFile.
var sumLine = regexp.MustCompile(`^[0-9a-f]{64}  ((?:arm64/)?(?:lib)?evensong[-_][\w.+~-]+\.(?:deb|rpm|tar\.gz))\n$`)

func lineOf(name string, data []byte) string {
	return fmt.Sprintf("%x  %s\n", sha256.Sum256(data), name)
}

// earlier returns the files that an earlier run has written to dir, and that are unchanged.
func earlier(dir string) (names []string, err error) {
	sums, err := os.ReadFile(filepath.Join(dir, sumsFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(sums)) {
		m := sumLine.FindStringSubmatch(line)
		if m == nil {
			return nil, inTheWay(dir, sumsFile)
		}
		if data, err := os.ReadFile(filepath.Join(dir, m[1])); err == nil && lineOf(m[1], data) == line {
			names = append(names, m[1])
		}
	}
	return append(names, sumsFile), nil
}

func inTheWay(dir, name string) error {
	return fmt.Errorf("%s is not from an earlier run: move it away, or choose another directory with -o",
		filepath.Join(dir, name))
}

// publish copies a finished release to dir, in place of an earlier one. It deletes and overwrites no other file.
func publish(finished, dir string) error {
	list, err := files(finished)
	if err != nil {
		return err
	}
	var sums []byte
	for _, e := range list {
		sums = append(sums, lineOf(e.name, e.data)...)
	}
	list = slices.Insert(list, 0, entry{name: sumsFile, data: sums}) // first: the next run finds what a stopped one wrote
	old, err := earlier(dir)
	if err != nil {
		return err
	}
	for _, e := range list {
		if _, err := os.Lstat(filepath.Join(dir, e.name)); err == nil && !slices.Contains(old, e.name) {
			return inTheWay(dir, e.name)
		}
	}
	for _, name := range old {
		if err := os.Remove(filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	for _, e := range list {
		if err := write(filepath.Join(dir, e.name), e.data, 0o644); err != nil {
			return err
		}
	}
	fmt.Printf("%s", sums)
	return nil
}
