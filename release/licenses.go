// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// thirdParty is the file with the licenses of Go and of the linked modules. They require a copy beside the program.
const thirdParty = "THIRD-PARTY-LICENSES"

// licenseFile matches the names of files with a license, or with a notice that a license refers to.
var licenseFile = regexp.MustCompile(`(?i)^(licen[cs]e|copying|notice|patents)([-_]\w+)?(\.md|\.txt)?$`)

// A linkedPackage is a part of the output of go list.
type linkedPackage struct {
	Dir, Root string // Root is the directory of its module, or of Go
	Module    *struct{ Path, Version string }
}

// linked lists the packages that the program in source has on any target.
func linked(source string) (list []linkedPackage, err error) {
	for _, t := range targets {
		cmd := exec.Command("go", "list", "-deps", "-buildvcs=false", "-json=Dir,Root,Module", ".")
		cmd.Dir, cmd.Env, cmd.Stderr = filepath.Join(source, programModule), t.environment(), os.Stderr
		data, err := cmd.Output()
		if err != nil {
			return nil, fmt.Errorf("list the packages for %s: %w", t, err)
		}
		for d := json.NewDecoder(bytes.NewReader(data)); d.More(); {
			var p linkedPackage
			if err := d.Decode(&p); err != nil {
				return nil, err
			}
			list = append(list, p)
		}
	}
	return list, nil
}

// licenses returns the text of the file thirdParty. A package can have a license of its own below that of its module,
// so each directory from the package up to the module counts.
func licenses(packages []linkedPackage) ([]byte, error) {
	texts := map[string][]string{} // by module
	for _, p := range packages {
		module := "Go"
		if p.Module != nil {
			if strings.HasPrefix(p.Module.Path+"/", ownModule+"/") {
				continue
			}
			module = p.Module.Path + " " + p.Module.Version
		}
		found := texts[module]
		for dir := p.Dir; p.Root != "" && strings.HasPrefix(dir, p.Root); dir = filepath.Dir(dir) {
			entries, err := os.ReadDir(dir)
			if err != nil {
				return nil, err
			}
			for _, e := range entries {
				if e.IsDir() || !licenseFile.MatchString(e.Name()) {
					continue
				}
				text, err := os.ReadFile(filepath.Join(dir, e.Name()))
				if err != nil {
					return nil, err
				}
				if !slices.Contains(found, string(text)) {
					found = append(found, string(text))
				}
			}
		}
		texts[module] = found
	}
	out := []byte("On one or more systems, the program evensong contains the following software.\n")
	for _, module := range slices.Sorted(maps.Keys(texts)) {
		if len(texts[module]) == 0 {
			return nil, fmt.Errorf("%s has no license file: a release must not contain it", module)
		}
		out = fmt.Appendf(out, "\n======== %s\n\n%s", module, strings.Join(texts[module], "\n--------\n\n"))
	}
	return out, nil
}
