// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"testing"

	"evensong/internal/testing/testrelease"
)

// Programs of the release and of this source have many callers. Their daemons are killed and replaced one by one, until
// the ring has had all eight mixtures of the two releases. No update is lost or doubled.
func TestConcurrentCallersDuringUpgrade(t *testing.T) {
	t.Parallel()
	enabled(t)
	today := testrelease.Build(t, "./internal/testing/e2e/testdata/crowd")
	testrelease.Run(t, testrelease.Since(testrelease.WithData), func(t *testing.T, commit string) {
		testrelease.Mix(t, commit)
		callersDuringUpgrade(t, commit, today)
	})
}

// callersDuringUpgrade keeps the processors busy, so the releases take turns.
func callersDuringUpgrade(t *testing.T, commit, today string) {
	old := released(t, commit)
	programs := []string{testrelease.Program(t, commit, "testdata/crowd"), today}
	o := newOperator(t, 3, old)
	var crowds []func()
	for i := range o.daemons {
		for release, program := range programs {
			crowds = append(crowds, o.startCrowd(program, i, fmt.Sprint("p", i, release)))
		}
	}
	proceed := func() {
		for _, crowd := range crowds {
			crowd()
		}
	}
	proceed()
	for _, i := range []int{0, 1, 0, 2, 0, 1, 0, 2} { // a Gray code: it changes one daemon at a time
		d := o.daemons[i]
		d.kill()
		d.bin = map[string]string{old: "", "": old}[d.bin]
		d.start()
		o.whole()
		proceed()
	}
}

// startCrowd starts a program that prefers daemon number first. proceed waits until all its callers have made progress.
func (o *operator) startCrowd(program string, first int, name string) (proceed func()) {
	o.t.Helper()
	var addresses []string
	for i := range o.daemons {
		addresses = append(addresses, "unix:"+o.daemons[(first+i)%len(o.daemons)].socket())
	}
	cmd := exec.CommandContext(o.ctx, program, strings.Join(addresses, ","), name)
	cmd.Stderr = o.t.Output()
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		o.t.Fatal(err)
	}
	o.t.Cleanup(func() { _ = cmd.Wait() }) // the context has killed it
	return func() {
		o.t.Helper()
		_, err := fmt.Fprintln(in)
		if err == nil {
			_, err = io.ReadFull(out, make([]byte, 1))
		}
		if err != nil {
			o.fatalf("the program %s has ended: %v", name, err)
		}
	}
}
