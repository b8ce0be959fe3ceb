// SPDX-License-Identifier: Apache-2.0

package host

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"evensong/internal/proto/packet"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/slots"
	"evensong/internal/shared/shm"
)

// Programs see the page as long as they want, and cannot change it.
func TestSharedPage(t *testing.T) {
	p, err := newSharedPage()
	if err != nil {
		t.Fatal(err)
	}
	file, err := unix.Dup(p.file)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(file)
	if m, err := unix.Mmap(file, 0, shm.Size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED); err == nil {
		t.Error("a program can map the page to write to it")
		unix.Munmap(m)
	}
	if _, err := unix.Pwrite(file, []byte{1}, 0); err == nil {
		t.Error("a program can write to the page")
	}
	if unix.Ftruncate(file, 0) == nil {
		t.Error("a program can shorten the page")
	}
	passed, err := unix.Dup(p.file)
	if err != nil {
		t.Fatal(err)
	}
	r, err := shm.Open(passed)
	if err != nil {
		t.Fatal(err)
	}
	want := shm.Values{Until: 1, Epoch: 2, Position: 3}
	p.Show(want, slots.Effects{})
	p.close()
	if got, ok := r.Read(); got != want || !ok {
		t.Errorf("got %v, %v, want %v", got, ok, want)
	}

	other, err := os.CreateTemp(t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	if err := other.Truncate(shm.Size); err != nil {
		t.Fatal(err)
	}
	if passed, err = unix.Dup(int(other.Fd())); err != nil {
		t.Fatal(err)
	}
	other.Close()
	if _, err := shm.Open(passed); err == nil {
		t.Error("page.Open accepts a file that can shrink")
	}
}

// sender reads the page when datagrams leave.
type sender struct {
	sent
	p     *shm.Writer
	shown shm.Values
}

func (s *sender) Send([]packet.Send) { s.shown = s.p.Shown() }

// Programs see the page before other daemons learn what this one has received.
func TestPageBeforeSends(t *testing.T) {
	w := shm.NewWriter(make([]byte, shm.Size))
	out := &sender{p: w}
	c := bareCore(t, out)
	c.page = w
	c.fx.Page = replica.Page{Until: 1, Epoch: 2, Position: replica.NoPosition}
	c.fx.Sends = []packet.Send{{Bytes: make([]byte, 100)}}
	c.performOne()
	if out.shown != shm.Values(c.fx.Page) {
		t.Errorf("programs saw %v when a datagram went out", out.shown)
	}
}
