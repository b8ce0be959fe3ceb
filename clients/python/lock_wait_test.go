// SPDX-License-Identifier: Apache-2.0

package python_test

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"evensong/daemon"
	"evensong/internal/testing/testlong"
)

// waitScript asks for a lock twice while the daemon gives none.
const waitScript = `
import evensong, sys
with evensong.Space(sys.argv[1]) as space:
    space.put("m", "k", 1)
    try:
        with space.lock("l", timeout=2):
            print("too early")
    except TimeoutError as e:
        print(e)
    with space.lock("l", timeout=0):
        print("held")
`

// In new data, one attempt outlasts a wait of more than 5 s, and a timeout names the reason.
func TestLockInNewData(t *testing.T) {
	testlong.Test(t, "waits for a lease")
	t.Parallel()
	loopback := netip.MustParseAddrPort("127.0.0.1:0")
	d, err := daemon.Start(t.Context(), daemon.Config{
		Name: "a", Voters: []string{"a"}, Cluster: t.Name(), Bind: loopback, Listen: []netip.AddrPort{loopback},
		TokenTimeout: 2 * time.Second,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.Close() })
	out, err := python(t, "-c", waitScript, d.ListenAddrs()[0].String()).CombinedOutput()
	if err != nil || !strings.HasPrefix(string(out), "the data is new") || !strings.HasSuffix(string(out), "held\n") {
		t.Errorf("%v: %s", err, out)
	}
}
