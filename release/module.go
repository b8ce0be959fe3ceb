// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"fmt"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// ownModule is the path of this module. It has no dot, so the go command cannot fetch it. Released programs import it.
const ownModule = "evensong"

// programModule is the folder of the program, which is a module of its own.
const programModule = "cmd/evensong"

// modules are the folders of the modules in go.work. Each one requires all before it.
var modules = []string{".", "etcdapi", programModule}

var (
	modulePath = regexp.MustCompile(`^[a-z0-9][a-z0-9-]*(\.[a-z0-9-]+)+(/[\w~-]+(\.[\w~-]+)*)+$`)

	// From version 2 on, Go requires the major version in the path.
	moduleTag = regexp.MustCompile(`^v[01](\.(0|[1-9][0-9]*)){2}(-[0-9A-Za-z]+(\.[0-9A-Za-z]+)*)?$`)
)

// moduleCopy writes a bare git repository with one commit: the source as the module with the given path, and the other
// modules below it. Each module has a tag.
func moduleCopy(out, module, version string) error {
	if !modulePath.MatchString(module) {
		return fmt.Errorf("module %q: write it like example.org/team/evensong, without https://", module)
	}
	work, err := os.MkdirTemp("", "evensong-module-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	b, err := prepare(work, out, version)
	if err != nil {
		return err
	}
	tag := "v" + strings.ReplaceAll(b.version, "~", "-")
	if !moduleTag.MatchString(tag) {
		return fmt.Errorf("%s is no version for a module: name one below 2.0.0, such as -version 0.2.0", tag)
	}
	repository := filepath.Join(b.dist, "evensong-"+tag+".git")
	if _, err := os.Lstat(repository); err == nil {
		return fmt.Errorf("%s exists: move it away, or choose another directory with -o", repository)
	}
	if err := b.renameModules(module, tag); err != nil {
		return err
	}
	commit, err := b.moduleCommit(module, tag)
	if err != nil {
		return err
	}
	if _, err := output("", "git", "init", "--bare", "--initial-branch=main", "--", repository); err != nil {
		return err
	}
	cmd := exec.Command("git", "--git-dir", repository, "fast-import", "--quiet")
	cmd.Stdin, cmd.Stderr = bytes.NewReader(commit), os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("git fast-import: %w", err)
	}
	fmt.Printf("To publish %s, push its tags:\n\n    git -C %q push --tags https://%[1]s\n", module, repository)
	return nil
}

// renameModules moves the modules below the path module. They require each other by the tag, because go install refuses
// a module with replacements. The sums of our own modules are missing: go get and go install do not read them.
func (b *build) renameModules(module, tag string) error {
	var requirements []string
	for _, dir := range modules {
		old, renamed := path.Join(ownModule, dir), path.Join(module, dir)
		args := slices.Concat([]string{"mod", "edit", "-module=" + renamed}, requirements, []string{"go.mod"})
		if _, err := output(filepath.Join(b.source, dir), "go", args...); err != nil {
			return err
		}
		requirements = append(requirements, "-droprequire="+old, "-dropreplace="+old, "-require="+renamed+"@"+tag)
	}
	return nil
}

// moduleCommit returns the input for git fast-import. Unlike git commit, that uses no hook, key or name of the user.
func (b *build) moduleCommit(module, tag string) ([]byte, error) {
	list, err := files(b.source)
	if err != nil {
		return nil, err
	}
	message := fmt.Sprintf("Evensong %s as the module %s\n\nGenerated from commit %s.\n", tag, module, b.commit)
	out := fmt.Appendf(nil, "commit refs/heads/main\ncommitter %s %d +0000\ndata %d\n%s\n",
		maintainer, b.time.Unix(), len(message), message)
	omitted := []string{"."} // a forge must not run the workflows on the copy
	for _, e := range list {
		// The other nested modules require ours by its own path.
		if dir, ok := strings.CutSuffix(e.name, "/go.mod"); ok && !slices.Contains(modules, dir) {
			omitted = append(omitted, dir+"/")
		}
	}
	for _, e := range list {
		if slices.ContainsFunc(omitted, func(prefix string) bool { return strings.HasPrefix(e.name, prefix) }) {
			continue
		}
		if strings.HasSuffix(e.name, ".go") && !strings.Contains("/"+e.name, "/testdata/") {
			if e.data, err = renameImports(e, module); err != nil {
				return nil, err
			}
		}
		out = fmt.Appendf(out, "M 644 inline %s\ndata %d\n%s\n", e.name, len(e.data), e.data)
	}
	for _, dir := range modules {
		out = fmt.Appendf(out, "\nreset refs/tags/%s\nfrom refs/heads/main\n", path.Join(dir, tag))
	}
	return out, nil
}

// renameImports returns a Go file that imports our packages from module. Other strings stay.
func renameImports(e entry, module string) ([]byte, error) {
	set := token.NewFileSet()
	f, err := parser.ParseFile(set, e.name, e.data, parser.ImportsOnly)
	if err != nil {
		return nil, err
	}
	for _, spec := range slices.Backward(f.Imports) {
		if strings.HasPrefix(spec.Path.Value[1:], ownModule+"/") {
			at := set.Position(spec.Path.Pos()).Offset + 1
			e.data = slices.Concat(e.data[:at], []byte(module), e.data[at+len(ownModule):])
		}
	}
	return e.data, nil
}
