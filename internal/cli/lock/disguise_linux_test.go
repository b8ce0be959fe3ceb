// SPDX-License-Identifier: Apache-2.0

package lock

import (
	"debug/elf"
	"testing"

	"evensong/internal/testing/testwait"
)

// The keeper has another executable than its holder. Run this test with GOARCH=386, too, and with cgo and
// -ldflags '-linkmode external -extldflags -static'.
func TestKeeperHasOtherExecutable(t *testing.T) {
	const script = `holder=$(cut -d" " -f4 /proc/$PPID/stat)
		[ -e /proc/$holder/exe ] && ! [ /proc/$PPID/exe -ef /proc/$holder/exe ] && exit 3`
	j := Job{Command: []string{"sh", "-c", script}}
	c, err := j.launch(nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	if status, err := c.wait(testwait.Context(t)); status != 3 || err != nil {
		t.Error(status, err)
	}
}

func TestCanLoadStub(t *testing.T) {
	for _, c := range []struct {
		class elf.Class
		part  elf.ProgType
		want  bool
	}{
		{elf.ELFCLASS64, elf.PT_LOAD, true},
		{elf.ELFCLASS64, elf.PT_TLS, false},
		{elf.ELFCLASS32, elf.PT_LOAD, false},
	} {
		program := &elf.File{Class: c.class, Progs: []*elf.Prog{{Type: c.part}}}
		if got := canLoadStub(program); got != c.want {
			t.Errorf("%v with %v: %v", c.class, c.part, got)
		}
	}
}
