// SPDX-License-Identifier: Apache-2.0

package goruntime

import (
	"testing"
	"testing/fstest"
)

func TestControlGroupLimit(t *testing.T) {
	for _, r := range []struct {
		name  string
		files map[string]string
		want  int64
	}{
		{"no control groups", nil, 0},
		{"version 2 in a container", map[string]string{"proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": "209715200\n"}, 200 << 20},
		{"version 2 with a lower soft limit", map[string]string{"proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": "300\n", "sys/fs/cgroup/memory.high": "200\n"}, 200},
		{"version 2 without limit", map[string]string{"proc/self/cgroup": "0::/a\n", "sys/fs/cgroup/a/memory.max": "max\n"}, 0},
		{"version 2, a unit of systemd below a limited slice", map[string]string{
			"proc/self/cgroup":                                       "0::/system.slice/evensong.service\n",
			"sys/fs/cgroup/system.slice/memory.max":                  "100000\n",
			"sys/fs/cgroup/system.slice/evensong.service/memory.max": "max\n",
		}, 100000},
		{"version 1", map[string]string{
			"proc/self/cgroup": "9:name=systemd:/x\n4:memory:/docker/1\n0::/\n",
			"sys/fs/cgroup/memory/docker/1/memory.limit_in_bytes": "209715200\n",
			"sys/fs/cgroup/memory/memory.limit_in_bytes":          "9223372036854771712\n",
		}, 200 << 20},
		{"version 1 in a container that sees its own group as the root", map[string]string{
			"proc/self/cgroup": "4:cpu,memory:/kubepods/pod1/2\n", "sys/fs/cgroup/memory/memory.limit_in_bytes": "209715200\n",
		}, 200 << 20},
		{"nonsense", map[string]string{"proc/self/cgroup": "0::/../..\nx\n4:memory\n\n", "sys/fs/cgroup/memory.max": "-5\n"}, 0},
	} {
		root := fstest.MapFS{}
		for name, text := range r.files {
			root[name] = &fstest.MapFile{Data: []byte(text)}
		}
		if got := cgroupLimit(root); got != r.want {
			t.Errorf("%s: %d, want %d", r.name, got, r.want)
		}
	}
}

func FuzzControlGroups(f *testing.F) {
	f.Add([]byte("0::/a/b\n"), []byte("100\n"))
	f.Add([]byte("4:memory:/..//\n"), []byte("max"))
	f.Fuzz(func(t *testing.T, groups, limit []byte) {
		root := fstest.MapFS{"proc/self/cgroup": {Data: groups}, "sys/fs/cgroup/memory.max": {Data: limit}, "sys/fs/cgroup/memory/memory.limit_in_bytes": {Data: limit}}
		if n := cgroupLimit(root); n < 0 || n >= noLimit {
			t.Errorf("limit %d", n)
		}
	})
}
