// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"evensong/bench/run"
	"evensong/internal/testing/testcluster"
)

var (
	pythonAPI  = &api{features: goAPI.features, prepare: preparePython}
	cAPI       = &api{features: []string{"message"}, prepare: prepareC}
	commandAPI = &api{features: append([]string{"export", "import"}, goAPI.features...), prepare: prepareCommand}
	etcdctlAPI = &api{features: append([]string{"export"}, dataFeatures...), isEtcd: true, prepare: prepareEtcdctl}
	exactAPI   = &api{features: []string{"import"}, prepare: prepareExact}
)

func preparePython(ctx context.Context, t target, j job) (func() error, error) {
	top, err := testcluster.Checkout()
	if err != nil {
		return nil, err
	}
	return t.worker(ctx, j, []string{"PYTHONPATH=" + top + "/clients/python", "SSL_CERT_FILE=" + t.certificate},
		"python3", "-B", top+"/bench/features/workers/worker.py")
}

func prepareC(ctx context.Context, t target, j job) (func() error, error) {
	program := filepath.Join(t.Dir, "worker")
	if _, err := os.Stat(program); err != nil {
		cmd := exec.CommandContext(ctx, "sh", "-c",
			`cc -O2 -pthread -I clients/c/include -o "$0" bench/features/workers/worker.c clients/c/src/*.c`, program)
		if cmd.Dir, err = testcluster.Checkout(); err != nil {
			return nil, err
		}
		if err := testcluster.Finish(cmd); err != nil {
			return nil, err
		}
	}
	return t.worker(ctx, j, nil, program)
}

// worker starts a program that prints a line when it is ready, reads a line, does the job, and prints another line.
func (t target) worker(ctx context.Context, j job, env []string, args ...string) (func() error, error) {
	child, err := t.start(ctx, env, append(args, t.address(), j.feature, j.name,
		strconv.Itoa(j.count), strconv.Itoa(j.bytes), strconv.Itoa(j.repeat), strconv.Itoa(window))...)
	if err != nil {
		return nil, err
	}
	return func() error {
		_, err := child.Ask(ctx, "go")
		return err
	}, nil
}

// start runs a program until ctx ends, and waits for its first line.
func (t target) start(ctx context.Context, env []string, args ...string) (*run.Child, error) {
	child, err := t.StartProgram("client", env, args...)
	if err != nil {
		return nil, err
	}
	t.Programs = t.Programs[:len(t.Programs)-1]
	context.AfterFunc(ctx, child.Stop)
	_, err = child.Ask(ctx, "")
	return child, err
}

// follow starts a command that watches, and returns the work that reads so many further lines.
func (t target) follow(ctx context.Context, lines int, env []string, args ...string) (func() error, error) {
	child, err := t.start(ctx, env, append([]string{t.program}, args...)...)
	return func() (err error) {
		for i := 0; i < lines && err == nil; i++ {
			_, err = child.Ask(ctx, "")
		}
		return err
	}, err
}

// command returns the operation that runs the cluster's program, and discards its output.
func (t target) command(ctx context.Context, env []string, input string, args ...string) func() error {
	return func() error {
		var problem strings.Builder
		cmd := exec.CommandContext(ctx, t.program, args...)
		cmd.Env, cmd.Stdin, cmd.Stderr = append(testcluster.Environment(), env...), strings.NewReader(input), &problem
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("%s: %w: %s", args[0], err, problem.String())
		}
		return nil
	}
}

func (t target) server() []string { return []string{"EVENSONG_SERVER=" + t.address()} }

func prepareCommand(ctx context.Context, t target, j job) (func() error, error) {
	keys, space, input := j.keys(mapName+"/"), "--space="+j.name, ""
	args := map[string][]string{
		"message":     {"pub", j.name, j.value(), "--repeat", strconv.Itoa(j.count)},
		"put":         {"kv", "put", space, keys[0], "-"},
		"get":         {"kv", "get", space, keys[0]},
		"list":        {"kv", "list", space, mapName},
		"transaction": {"kv", "transact", space},
		"lock":        {"lock", space, j.name, "--", "true"},
		"election":    {"elect", space, j.name, "--", "true"},
		"export":      {"data", "export", space},
	}[j.feature]
	switch j.feature {
	case "import":
		return prepareImport(ctx, t, j)
	case "watch":
		return t.follow(ctx, j.count, t.server(), "kv", "watch", "--synced", space, mapName)
	case "put":
		input = j.value()
	case "transaction":
		for _, key := range keys {
			args = append(args, "put "+key+" "+j.value())
		}
	}
	return j.repeated(t.command(ctx, t.server(), input, args...)), nil
}

func prepareExact(ctx context.Context, t target, j job) (func() error, error) {
	return prepareImport(ctx, t, j, "--exact")
}

// prepareImport exports the job's space. Each import then fills a new space.
func prepareImport(ctx context.Context, t target, j job, flags ...string) (func() error, error) {
	file := filepath.Join(t.Dir, "export")
	return j.repeated(func() error {
		args := append([]string{"data", "import", "--space", rand.Text(), file}, flags...)
		return t.command(ctx, t.server(), "", args...)()
	}), t.command(ctx, t.server(), "", "data", "export", "--space", j.name, "-f", file)()
}

func prepareEtcdctl(ctx context.Context, t target, j job) (func() error, error) {
	prefix, env, input := j.name+"/", []string{"ETCDCTL_ENDPOINTS=" + t.port}, ""
	keys := j.keys(prefix)
	args := map[string][]string{
		"put":         {"put", keys[0]},
		"get":         {"get", keys[0]},
		"list":        {"get", "--prefix", prefix},
		"transaction": {"txn"},
		"lock":        {"lock", j.name, "--", "true"},
		"election":    {"lock", j.name, "--", "true"}, // etcdctl elect runs no command
		"export":      {"get", "--prefix", prefix, "-w", "json"},
	}[j.feature]
	e, err := t.dialEtcd(ctx) // waits until a new cluster has a leader
	if err != nil {
		return nil, err
	}
	switch j.feature {
	case "watch": // a first change shows that the command watches; each change has three lines
		first, err := e.Put(ctx, prefix, "first")
		if err != nil {
			return nil, err
		}
		return t.follow(ctx, 2+3*j.count, env, "watch", "--prefix", prefix, fmt.Sprint("--rev=", first.Header.Revision))
	case "put":
		input = j.value()
	case "transaction":
		input = "\nput " + strings.Join(keys, " "+j.value()+"\nput ") + " " + j.value() + "\n\n\n"
	}
	return j.repeated(t.command(ctx, env, input, args...)), nil
}
