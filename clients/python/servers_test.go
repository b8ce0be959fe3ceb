// SPDX-License-Identifier: Apache-2.0

package python_test

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"evensong/internal/testing/interop"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testlong"
)

// TestGevent: greenlets survive a fork. Those of the package end in the child, so they renew no lock of the parent.
func TestGevent(t *testing.T) {
	testlong.Test(t, "gevent")
	_, addrs := interop.Cluster(t, 1)
	cmd := interop.Command(t, "/usr/bin/python3", "-B", "testdata/greenlets.py", addrs[0], testcluster.ShortDir(t)+"/none")
	cmd.Env = append(os.Environ(), "PYTHONPATH=.")
	out, err := cmd.CombinedOutput()
	if want := "child: [] False 1\nparent: True 2\n"; err != nil || string(out) != want {
		t.Errorf("%v\n%s\nwant:\n%s", err, out, want)
	}
}

var (
	threadsLeft  = regexp.MustCompile(`threads after \w+: (\d+)`)
	neededOption = regexp.MustCompile(`(?:RuntimeWarning|refused): evensong: .*; set ([a-z-]+)`)
	refusedEntry = regexp.MustCompile(`refused: evensong: an ephemeral entry .*; set ([a-z-]+)`)
)

// TestUWSGI: no call leaves a thread in the master, where it could hang the workers. Warnings name the missing option.
func TestUWSGI(t *testing.T) {
	testlong.Test(t, "uWSGI")
	for _, tt := range []struct {
		options, path string
		warnings      []string
	}{
		{"--master", "/", nil},
		{"--threads 2 --processes 1", "/ephemeral", nil},
		{"--master", "/ephemeral", []string{"enable-threads"}},
		{"--master --threads 2 --env HOLDS=1", "/", []string{"lazy-apps"}},
		{"--master --lazy-apps --enable-threads --processes 1 --env HOLDS=1", "/ephemeral", nil},
	} {
		t.Run(tt.options, func(t *testing.T) {
			_, addrs := interop.Cluster(t, 1)
			args := "--http-socket fd://3 --wsgi-file testdata/uwsgiapp.py --pythonpath . --need-app --die-on-term " +
				"--worker-reload-mercy 1 --processes 2 " + tt.options
			url, stop := webServer(t, addrs[0], "uwsgi_python3", strings.Fields(args)...)
			for visit := 1; visit <= 6; visit++ {
				page, err := fetch(url + tt.path)
				if err != nil || page != fmt.Sprint(visit) {
					t.Fatalf("visit %d: %q, %v", visit, page, err)
				}
			}
			log, err := stop()
			if err != nil && err.Error() != "exit status 30" { // the usual end of a worker without a master
				t.Error(err)
			}
			if got := captured(neededOption, log); !slices.Equal(got, tt.warnings) {
				t.Errorf("the warnings name %q; want %q", got, tt.warnings)
			}
			if got := captured(refusedEntry, log); !slices.Equal(got, tt.warnings) {
				t.Errorf("the refusals of an ephemeral entry name %q; want %q", got, tt.warnings)
			}
			threads := captured(threadsLeft, log)
			if !strings.Contains(tt.options, "lazy-apps") && !slices.Equal(threads, []string{"1"}) {
				t.Errorf("the master had %q threads after its calls; want 1", threads)
			}
		})
	}
}

// captured returns the distinct texts of a pattern's first group.
func captured(pattern *regexp.Regexp, log string) (texts []string) {
	for _, match := range pattern.FindAllStringSubmatch(log, -1) {
		texts = append(texts, match[1])
	}
	slices.Sort(texts)
	return slices.Compact(texts)
}
