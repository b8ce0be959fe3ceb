// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// loneVoter is the only daemon of a cluster with replicated data.
type loneVoter struct {
	*daemon
	t *testing.T
}

func newLoneVoter(t *testing.T) loneVoter { return loneVoter{makeCluster(t, 1, false).daemons[0], t} }

// restart stops the daemon in order if it runs, and starts it with some variables.
func (v loneVoter) restart(env ...string) {
	if v.running() {
		v.stop()
	}
	v.env = append(env, "EVENSONG_DATA_VOTERS=d1")
	v.start()
	v.dial(testwait.Context(v.t)).Abort()
}

// output runs a program as a client and operator of the daemon.
func (v loneVoter) output(program string, args ...string) string {
	cmd := exec.CommandContext(v.t.Context(), program, args...)
	cmd.Env = append(os.Environ(), "EVENSONG_SERVER=unix:"+v.socket(),
		"PYTHONPATH=../../../clients/python", "PYTHONDONTWRITEBYTECODE=1")
	out, _ := cmd.CombinedOutput()
	return string(out)
}

// cache opens a map. The caller closes the space.
func (v loneVoter) cache() (*replicated.Space, *replicated.Map[string]) {
	s := v.c.open(v.t.Context(), "unix:"+v.socket(), "main")
	return s, openMap[string](v.t.Context(), v.t, s, "cache")
}

// contents returns the files of the data directory, and their size.
func (v loneVoter) contents() (files map[string][]byte, size int) {
	files = map[string][]byte{}
	for _, path := range v.files("data/*") {
		files[path], _ = os.ReadFile(path) // the daemon may have removed it
		size += len(files[path])
	}
	return files, size
}

// With DataLimit reached, a job gets its lock through each interface, and each refusal names the limit.
func TestFullAtEachDoor(t *testing.T) {
	v := newLoneVoter(t)
	v.restart("EVENSONG_DATA_LIMIT=1MiB")
	s, cache := v.cache()
	defer s.Close()
	for i, size := 0, 1<<18; size > 0 && i < 100; i++ {
		if errors.Is(cache.Put(t.Context(), fmt.Sprint(i), strings.Repeat("x", size)), replicated.ErrFull) {
			size /= 2
		}
	}
	_, body := v.request(http.MethodPut, "/v1/kv/other/m/k", "1")
	const refusal = "all spaces together have reached DataLimit (1 MiB)"
	const script = "import evensong, os\nwith evensong.Space(os.environ['EVENSONG_SERVER']) as s, s.lock('l'):\n"
	type door struct{ name, got, want string }
	doors := []door{
		{"HTTP", body, refusal},
		{"kv", v.output(setup.binary, "kv", "put", "m/k", "1"), refusal},
		{"lock", v.output(setup.binary, "lock", "l", "--", "expr", "6", "*", "7"), "42"},
		{"elect", v.output(setup.binary, "elect", "l", "--", "expr", "6", "*", "7"), "42"},
	}
	if python, err := exec.LookPath("python3"); err == nil {
		out := v.output(python, "-c", script+" print(6 * 7, 'held')\n s.put('m', 'k', 1)")
		doors = append(doors, door{"lock in Python", out, "42 held"}, door{"Python", out, refusal})
	}
	for _, d := range doors {
		if !strings.Contains(d.got, d.want) {
			t.Errorf("%s: %s\nwant %q", d.name, d.got, d.want)
		}
	}
}

// A daemon restarts with less and less memory. At last it leaves its data on disk, and says how much memory it needs.
// With that much, it loads the data. Its files shrink after deletes, without further updates.
func TestDataBeyondMemory(t *testing.T) {
	for _, durability := range []string{"disk", "memory"} {
		t.Run(durability, func(t *testing.T) { beyondMemory(t, "EVENSONG_DATA_DURABILITY="+durability) })
	}
}

func beyondMemory(t *testing.T, durability string) {
	const keys = 40
	v := newLoneVoter(t)
	each := func(do func(m *replicated.Map[string], key string) error) {
		t.Helper()
		s, cache := v.cache()
		defer s.Close()
		for i := range keys {
			err := do(cache, fmt.Sprint(i))
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	v.restart(durability, "GOMEMLIMIT=4GiB")
	each(func(m *replicated.Map[string], key string) error {
		return m.Put(t.Context(), key, strings.Repeat("x", 512<<10))
	})

	v.restart(durability, "GOMEMLIMIT=64MiB")
	if out := v.output(setup.binary, "kv", "add", "n"); strings.TrimSpace(out) != "1" {
		t.Errorf("data above the default limit: %s", out)
	}
	warning := regexp.MustCompile(`may need more memory.*"limit":939524096`) // 896 MiB, the default for 4 GiB
	testwait.Until(t, func() bool { return warning.MatchString(v.logged()) }, "a warning")

	v.stop()
	before, _ := v.contents()
	v.restart(durability, "GOMEMLIMIT=32MiB")
	needs := regexp.MustCompile(`needs (\d+) MiB of memory, and this daemon has 32 MiB`)
	var named []string
	for _, text := range []string{
		v.output(setup.binary, "status", "--admin", v.path(".admin")), v.output(setup.binary, "kv", "add", "n"), v.logged(),
	} {
		named = needs.FindStringSubmatch(strings.Join(strings.Fields(text), " "))
		if named == nil {
			t.Fatalf("no word of the memory: %s", text)
		}
	}
	v.stop()
	if after, _ := v.contents(); !maps.EqualFunc(before, after, bytes.Equal) {
		t.Error("the daemon has changed files that it has not loaded")
	}

	v.restart(durability, "GOMEMLIMIT="+named[1]+"MiB")
	each(func(m *replicated.Map[string], key string) error {
		_, err := m.Get(t.Context(), key)
		return errors.Join(err, m.Delete(t.Context(), key))
	})
	testwait.Until(t, func() bool {
		_, size := v.contents()
		return size < 1<<20
	}, "small files")
}

// The files shrink after deletes while other updates keep the disk busy.
func TestRoomAfterDeletes(t *testing.T) {
	t.Parallel()
	v := newLoneVoter(t)
	v.restart()
	s, cache := v.cache()
	defer s.Close()
	var work sync.WaitGroup
	defer work.Wait()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for range 8 {
		work.Go(func() {
			for ctx.Err() == nil {
				s.Counter("n").Add(ctx, 1)
			}
		})
	}
	var err error
	for i := range 20 {
		err = errors.Join(err, cache.Put(ctx, fmt.Sprint(i), strings.Repeat("x", 512<<10)))
	}
	for i := range 20 {
		err = errors.Join(err, cache.Delete(ctx, fmt.Sprint(i)))
	}
	for _, size := v.contents(); size > 5<<20; _, size = v.contents() {
		if err != nil || ctx.Err() != nil {
			t.Fatalf("%d bytes on disk; %v", size, err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}
