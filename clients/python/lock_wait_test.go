// SPDX-License-Identifier: Apache-2.0

package python_test

import (
	"strings"
	"testing"
	"time"

	"evensong/daemon"
	"evensong/internal/testing/testdaemon"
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
	d := testdaemon.OnSockets(t).WithDefaultTimers().Start(daemon.Config{
		Name: "a", Voters: []string{"a"}, TokenTimeout: 2 * time.Second,
	})
	out, err := python(t, "-c", waitScript, d.ListenAddrs()[0].String()).CombinedOutput()
	if err != nil || !strings.HasPrefix(string(out), "the data is new") || !strings.HasSuffix(string(out), "held\n") {
		t.Errorf("%v: %s", err, out)
	}
}

// leaderScript asks for the leader while the first candidate waits, and then while it leads.
const leaderScript = `
import asyncio, evensong, sys, threading, time

async def ask():
    async with evensong.AsyncSpace(sys.argv[1]) as space:
        return await space.leader("e")

def lead():
    with space.lead("e", holder="ada"):
        print(space.leader("e").name, asyncio.run(ask()).name)

with evensong.Space(sys.argv[1]) as space:
    candidate = threading.Thread(target=lead)
    candidate.start()
    while not list(space.entries("lead:e")):
        time.sleep(0.01)
    print(space.leader("e"), asyncio.run(ask()))
    candidate.join()
`

func TestLeaderInNewData(t *testing.T) {
	testlong.Test(t, "waits for a lease")
	t.Parallel()
	d := testdaemon.OnSockets(t).WithDefaultTimers().Start(daemon.Config{
		Name: "a", Voters: []string{"a"}, TokenTimeout: 2 * time.Second,
	})
	out, err := python(t, "-c", leaderScript, d.ListenAddrs()[0].String()).CombinedOutput()
	if err != nil || string(out) != "None None\nada ada\n" {
		t.Errorf("%v: %s", err, out)
	}
}
