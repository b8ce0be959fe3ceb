// SPDX-License-Identifier: Apache-2.0

package config

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
)

// SearchPath lists the files that Load tries when no file is named: in the working directory, in the directory of
// Evensong, and in those of builds and packages of Spread. If a named file is missing, Load tries no other. With a
// misspelled name, the daemon would otherwise start with a wrong configuration.
var SearchPath = []string{"spread.conf", "/etc/evensong/evensong.conf", "/etc/evensong/spread.conf", "/etc/spread.conf", "/usr/local/etc/spread.conf", "/etc/spread/spread.conf"}

// Load reads and parses the file at path, or the first existing file of SearchPath if path is empty. "-" is standard
// input. If the content has mistakes, the error is Problems. Otherwise it is an error of the file system, such as
// fs.ErrNotExist.
func Load(path string) (Config, error) {
	if path == "-" {
		return loadFrom(stdinName, os.Stdin)
	}
	candidates := []string{path}
	if path == "" {
		candidates = SearchPath
	}
	for _, name := range candidates {
		f, err := os.Open(name)
		if errors.Is(err, fs.ErrNotExist) && path == "" {
			continue
		}
		if err != nil {
			return Config{}, fmt.Errorf("configuration: %w", err)
		}
		defer f.Close()
		return loadFrom(name, f)
	}
	return Config{}, fmt.Errorf("configuration: none of %s exists: %w", strings.Join(candidates, ", "), fs.ErrNotExist)
}

// stdinName is the Source of a configuration from standard input.
const stdinName = "standard input"

// FromFile reports whether Source is the path of a file, and not standard input or empty.
func (c *Config) FromFile() bool { return c.Source != "" && c.Source != stdinName }

func loadFrom(name string, in io.Reader) (Config, error) {
	data, err := io.ReadAll(io.LimitReader(in, MaxFileSize+1))
	if err != nil {
		return Config{}, fmt.Errorf("configuration: %w", err)
	}
	return Parse(name, data)
}

// Read reads the whole configuration. It calls Load, Assemble, LoadAccess and LoadKeys, and reports the mistakes of
// file, flags and environment together. Daemons and the config commands begin with it. With an empty path, and none in
// EVENSONG_CONFIG, it uses a file of SearchPath if one exists. The other arguments are those of Assemble.
func Read(path string, v *Values, getenv func(string) (string, bool), hostName func() (string, error)) (Config, error) {
	c, err := readWithout(path, v, getenv, hostName)
	return c.withFiles(err)
}

// readWithout is Read without access files.
func readWithout(path string, v *Values, getenv func(string) (string, bool), hostName func() (string, error)) (Config, error) {
	explicit, chosen := path != "", "set with -c"
	if env, ok := getenv(EnvPrefix + "CONFIG"); !explicit && ok && env != "" {
		path, explicit, chosen = env, true, "set with "+EnvPrefix+"CONFIG"
	}
	c, err := Load(path)
	if !explicit && errors.Is(err, fs.ErrNotExist) {
		c, err := Assemble(nil, v, getenv, hostName)
		c.Chosen = "no file is set with -c, and none of these exists: " + strings.Join(SearchPath, ", ")
		return c, err
	}
	if c.Chosen = chosen; !explicit {
		c.Chosen = "no file is set with -c, and this is the first existing file of " + strings.Join(SearchPath, ", ")
		if others := alsoThere(c.Source); len(others) > 0 {
			c.Chosen += "; ignored: " + strings.Join(others, ", ")
		}
	}
	inFile, isProblems := errors.AsType[Problems](err)
	if err != nil && !isProblems {
		if errors.Is(err, fs.ErrNotExist) {
			if strings.Contains(chosen, EnvPrefix) {
				err = fmt.Errorf("%w; %s", err, chosen)
			}
			err = fmt.Errorf("%w%s", err, fromHere(path))
		}
		return Config{Source: path}, err
	}
	if err == nil {
		return Assemble(&c, v, getenv, hostName)
	}
	// The file is not usable. Flags and environment are only checked.
	c.Warnings = nil
	_, flagErr := Assemble(nil, v, getenv, hostName)
	if more, ok := errors.AsType[Problems](flagErr); ok {
		for _, p := range more {
			if p.Line == 0 && strings.HasPrefix(p.File, "--") || strings.HasPrefix(p.File, EnvPrefix) {
				inFile = append(inFile, p)
			}
		}
	}
	return c, inFile
}

// alsoThere returns the existing files of SearchPath behind the first one.
func alsoThere(found string) (others []string) {
	for _, name := range SearchPath[slices.Index(SearchPath, found)+1:] {
		if _, err := os.Stat(name); err == nil {
			others = append(others, name)
		}
	}
	return others
}

// WithoutFile tells that there is no file, and how the daemon starts instead. ok is false if there is a file.
func (c *Config) WithoutFile() (p Problem, ok bool) {
	if c.Source != "" {
		return p, false
	}
	p = Problem{Severity: Warning, Text: "no configuration file found; the daemon runs alone", Hint: "choose a file with -c, or create one of " + strings.Join(SearchPath, ", ")}
	switch {
	case c.Data.Join:
		p = Problem{Severity: Notice, Text: "no configuration file found; the daemon joins a cluster"}
	case c.HasPeers():
		p = Problem{Severity: Notice, Text: "no configuration file found; using the daemons of --peer"}
	}
	return p, true
}

// HasPeers reports whether flags or the environment have addresses of other daemons.
func (c *Config) HasPeers() bool { return c.Origin("peer").Kind > FromFile || c.Data.hasAddress }

// Parse reads a file in the format of spread.conf. It does not look up names: see Resolve.
//
// With an error of type Problems, the Config has all readable settings. Commands show it, but no daemon uses it.
func Parse(name string, data []byte) (Config, error) {
	r := &reader{file: name, seen: make(map[string]place)}
	r.configuration(data)
	var err error
	r.cfg.Warnings, err = r.problems.split()
	return r.cfg, err
}

// configuration reads a whole file in the format of spread.conf.
func (r *reader) configuration(data []byte) {
	r.cfg = Config{Source: r.file, Ranked: true, origins: make(map[string]Origin), where: places{file: r.file}}
	data, r.problems = textOf(r.file, data, "a spread.conf")
	if r.problems != nil {
		return
	}
	r.tokens = r.lex(data)
	r.statements()
	if len(r.cfg.Segments) == 0 && r.errors == 0 {
		r.errorf(r.end, "write Spread_Segment 10.0.0.255 { NAME 10.0.0.1 }, or use flags without a file",
			"the file has no segment, so it has no daemon")
	} else if !bytes.Contains(data, []byte(segmentKeyword)) {
		r.report(Notice, place{}, `if it is a file of etcd, write a new one; see "evensong help coming-from-etcd"`,
			"the file has no %s, so it may belong to another program", segmentKeyword)
	}
	r.finish()
	r.limit("check that this is a spread.conf; then correct these errors first")
}

// places has the positions of daemons and directives in the file, for problems that are found after parsing.
type places struct {
	file     string
	daemons  []place
	segments []place
}
