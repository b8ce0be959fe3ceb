// SPDX-License-Identifier: Apache-2.0

package simui

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"time"
)

// source is the directory from which this package was compiled, or empty if the program does not know it.
func source() string {
	_, file, _, _ := runtime.Caller(0)
	if !filepath.IsAbs(file) {
		return ""
	}
	return filepath.Dir(file)
}

// Build makes the page from the source of this package in dir, and returns it compressed. The result depends only on
// the source and the version of Go. The simulator stays in the directory work, where the next call finds it.
func Build(ctx context.Context, dir, work string) ([]byte, error) {
	simulator := filepath.Join(dir, "..", "..", "sim", "wasm")
	if _, err := os.Stat(simulator); dir == "" || err != nil {
		return nil, errors.New("the source of this program is not here; run \"go run ./cmd/evensong dev\" in a checkout")
	}
	target, err := filepath.Abs(filepath.Join(work, "simulator.wasm"))
	if err != nil {
		return nil, err
	}
	if _, err := command(ctx, simulator, "build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w", "-o", target, "."); err != nil {
		return nil, err
	}
	program, err := os.ReadFile(target)
	if err != nil {
		return nil, err
	}
	root, err := command(ctx, simulator, "env", "GOROOT")
	if err != nil {
		return nil, err
	}
	loader, err := os.ReadFile(filepath.Join(strings.TrimSpace(root), "lib", "wasm", "wasm_exec.js"))
	if err != nil {
		return nil, err
	}
	return assemble(dir, program, loader)
}

// command runs the go command for browsers.
func command(ctx context.Context, dir string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "GOOS=js", "GOARCH=wasm", "CGO_ENABLED=0", "GOFLAGS=", "GOEXPERIMENT=", "GOWASM=", "GOWORK=off")
	var errs bytes.Buffer
	cmd.Stderr, cmd.WaitDelay = &errs, time.Second
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("go %s: %w\n%s", args[0], err, errs.String())
	}
	return string(out), nil
}

// scripts are the parts of the page's program, in order.
var scripts = []string{"run.js", "ring.js", "lanes.js", "page.js", "visit.js"}

// assemble puts the parts of the page in dir into one compressed file. loader is Go's own script that starts a program.
func assemble(dir string, program, loader []byte) ([]byte, error) {
	parts := map[string]string{}
	for _, name := range append([]string{"page.html", "page.css"}, scripts...) {
		text, err := os.ReadFile(filepath.Join(dir, "page", name))
		if err != nil {
			return nil, err
		}
		parts[name] = string(text)
	}
	var script strings.Builder
	script.WriteString("\"use strict\";\n{\n") // the braces separate the names from those of the browser
	for _, name := range scripts {
		script.WriteString(parts[name])
	}
	script.WriteString("}\n")
	style := parts["page.css"]
	// The browser runs these scripts, and no others. They can load nothing.
	policy := fmt.Sprintf("default-src 'none'; script-src %s %s 'wasm-unsafe-eval'; style-src %s; img-src data:; base-uri 'none'; form-action 'none'; "+
		"require-trusted-types-for 'script'; trusted-types 'none'", hash(string(loader)), hash(script.String()), hash(style))
	sum := sha256.Sum256(program)
	page := strings.NewReplacer(
		"{{policy}}", policy,
		"{{build}}", hex.EncodeToString(sum[:4]),
		"{{style}}", style,
		"{{loader}}", string(loader),
		"{{program}}", base64.StdEncoding.EncodeToString(Compress(program)),
		"{{script}}", script.String(),
	).Replace(parts["page.html"])
	return Compress([]byte(page)), nil
}

// hash names an inline text in a Content-Security-Policy.
func hash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return "'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
}

// Compress returns data in the smallest form of gzip. Equal data gives equal bytes.
func Compress(data []byte) []byte {
	var out bytes.Buffer
	z, _ := gzip.NewWriterLevel(&out, gzip.BestCompression)
	_, _ = z.Write(data) // a buffer takes everything
	_ = z.Close()
	return out.Bytes()
}
