// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"evensong/internal/admin"
)

// Embedded returns the client address of an embedded daemon whose admin socket is in r.Dir. It is empty if no such
// daemon runs, or if hasDefault reports a daemon at the default address. Daemons of several clusters are an error.
func (r Reach) Embedded(ctx context.Context, hasDefault func() bool) (address string, err error) {
	all := local(admin.Sockets(r.dir()), admin.DialOptions{})
	r.Admin = places(listening(ctx, slices.DeleteFunc(all, isSeparate)))
	if len(r.Admin) == 0 || hasDefault() {
		return "", nil
	}
	t, err := r.One(ctx, true)
	if err == nil {
		t.Client.Close()
		return "unix:" + admin.ClientSocket(t.At), nil
	}
	var choices []string
	for _, at := range r.Admin {
		choices = append(choices, "-s unix:"+admin.ClientSocket(at))
	}
	return "", fmt.Errorf("this machine's embedded daemons belong to several clusters, or some do not answer; "+
		"choose one: %s", strings.Join(choices, ", or "))
}

// isSeparate reports whether a daemon on this machine lacks a socket for clients beside its admin socket.
func isSeparate(t Target) bool {
	_, err := os.Stat(admin.ClientSocket(t.At))
	return err != nil
}
