// SPDX-License-Identifier: Apache-2.0

package lock

import (
	"os"
	"testing"
	"testing/fstest"
)

func TestHasRoom(t *testing.T) {
	const v2, v1, megabytes = "sys/fs/cgroup/", "sys/fs/cgroup/memory/", "000000\n"
	for _, c := range []struct {
		name, file, text string
		want             bool
	}{
		{"plenty", v2 + "a/b/memory.max", "max\n", true},
		{"small machine", "proc/meminfo", "MemTotal: 256000 kB\nMemAvailable: 250000 kB\n", false},
		{"full machine", "proc/meminfo", "MemTotal: 8000000 kB\nMemAvailable: 2000000 kB\n", false},
		{"small container", v2 + "memory.max", "128" + megabytes, false},
		{"small service", v2 + "a/b/memory.max", "128" + megabytes, false},
		{"other service", v2 + "a/c/memory.max", "128" + megabytes, true},
		{"many copies", v2 + "a/memory.stat", "anon 300" + megabytes + "shmem 440" + megabytes, false},
		{"page cache", v2 + "a/memory.stat", "anon 300" + megabytes + "file 700" + megabytes, true},
		{"small container, version 1", v1 + "memory.limit_in_bytes", "128" + megabytes, false},
		{"many copies, version 1", v1 + "c/memory.stat", "total_shmem 740" + megabytes, false},
	} {
		root := fstest.MapFS{
			"proc/meminfo":                 {Data: []byte("MemTotal: 8000000 kB\nMemAvailable: 4000000 kB\n")},
			"proc/self/cgroup":             {Data: []byte("5:pids:/a/c\n4:memory:/c\n0::/a/b\n")},
			v2 + "a/memory.max":            {Data: []byte("1000" + megabytes)},
			v1 + "c/memory.limit_in_bytes": {Data: []byte("1000" + megabytes)},
		}
		root[c.file] = &fstest.MapFile{Data: []byte(c.text)}
		if got := hasRoom(root, 22e6); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}

// The command also runs if the system refuses to execute the copy.
func TestRefusedCopy(t *testing.T) {
	program, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer program.Close()
	j := Job{Command: []string{"sh", "-c", "exit 3"}}
	c, err := j.launch(nil, program, nil)
	if err != nil {
		t.Fatal(err)
	}
	if status, err := c.wait(t.Context()); status != 3 || err != nil {
		t.Error(status, err)
	}
}
