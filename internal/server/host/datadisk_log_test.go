// SPDX-License-Identifier: Apache-2.0

package host

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"evensong/internal/admin/history"
	"evensong/internal/server/statedir"
	"evensong/internal/testing/testwait"
)

// stopLog makes the handler of the log hang until resume is called.
func (k *keeper) stopLog() (resume func()) {
	k.logGate.Lock()
	return sync.OnceFunc(k.logGate.Unlock)
}

// The checks and the writers of all files go on while the handler of the log hangs. Their lines follow later.
func TestDiskWaitsForNoLog(t *testing.T) {
	k, _ := filled(t, "disk", time.Millisecond)
	resume := k.stopLog()
	defer resume()
	repairs := &k.host.Stats().DataRepairs
	for _, pattern := range []string{
		"data/log-*", statedir.RingFile, statedir.IDFile, "data/bounds", statedir.RingFile, statedir.IDFile,
	} {
		before := repairs.Load()
		k.edit(pattern, flipped)
		testwait.Until(t, func() bool { return repairs.Load() > before }, "the repair of ", pattern)
	}
	resume()
	testwait.Until(t, func() bool { return strings.Contains(k.log.String(), wholeLine) }, "the line of a repair")
}

// The last write comes after the end of the loop. Its repair is in the log, too.
func TestRepairAtStopIsLogged(t *testing.T) {
	k, _ := filled(t, "disk", time.Hour)
	k.edit("data/log-*", flipped)
	k.host.Close()
	k.logged(wholeLine, 1)
}

// The writer of the history holds the lock of the state directory until it ends. So it must not wait for the log.
func TestHistoryWaitsForNoLog(t *testing.T) {
	k := &keeper{t: t, dir: t.TempDir()}
	err := os.Mkdir(filepath.Join(k.dir, history.FileName+".tmp"), 0o700) // so that the first write fails
	if err != nil {
		t.Fatal(err)
	}
	resume := k.stopLog()
	defer resume()
	k.run("disk")
	k.host.Leave()
	select {
	case <-k.host.History().Done():
	case <-testwait.Context(t).Done():
		t.Error("the history waits for the log")
	}
	resume()
	k.logged("cannot store events", 1)
}
