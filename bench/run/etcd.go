// SPDX-License-Identifier: Apache-2.0

package run

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"

	"evensong/internal/testing/testcluster"
)

// EtcdServer is the command line of the etcd server with the index me.
func EtcdServer(program, dir string, me int, peers, clients []string) []string {
	var all []string
	for i, p := range peers {
		all = append(all, fmt.Sprintf("m%d=http://%s", i, p))
	}
	client, peer := "http://"+clients[me], "http://"+peers[me]
	return []string{program, "--name", fmt.Sprintf("m%d", me), "--data-dir", dir,
		"--listen-client-urls", client, "--advertise-client-urls", client,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
		"--initial-cluster", strings.Join(all, ","), "--log-level", "error"}
}

// Tool builds a tool of the module in the checkout's directory dir, and returns its path in the cache of the go
// command. args are those of "go tool".
func Tool(ctx context.Context, dir string, args ...string) (string, error) {
	top, err := testcluster.Checkout()
	if err != nil {
		return "", err
	}
	var problem strings.Builder
	cmd := exec.CommandContext(ctx, "go", append([]string{"tool", "-n"}, args...)...)
	cmd.Dir, cmd.Stderr = filepath.Join(top, dir), &problem
	cmd.Env = append(cmd.Environ(), "GOWORK=off") // a workspace refuses -modfile
	path, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("build %s: %w\n%s", args[len(args)-1], err, problem.String())
	}
	return strings.TrimSpace(string(path)), nil
}
