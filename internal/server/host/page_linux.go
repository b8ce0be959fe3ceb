// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"log/slog"
	"runtime"

	"golang.org/x/sys/unix"

	"evensong/internal/shared/shm"
)

// mostPages is how often the daemon passes the page to a client. A client requests it again if its library has missed
// the first one.
const mostPages = 8

// A sharedPage is the daemon's side of a page (package shm).
type sharedPage struct {
	*shm.Writer
	file   int
	rights []byte // control message that passes the file
}

// newSharedPage creates a page in a file without a name. Programs can neither write to it nor shorten it.
func newSharedPage() (_ *sharedPage, err error) {
	file, err := unix.MemfdCreate("evensong-page", unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING|unix.MFD_NOEXEC_SEAL)
	if errors.Is(err, unix.EINVAL) { // older kernels
		file, err = unix.MemfdCreate("evensong-page", unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
	}
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			unix.Close(file)
		}
	}()
	// Without reserved memory, a write could find none and crash the daemon.
	if err = unix.Fallocate(file, 0, 0, shm.Size); err != nil {
		return nil, err
	}
	memory, err := unix.Mmap(file, 0, shm.Size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil, err
	}
	writer := shm.NewWriter(memory)
	// Clients in this process may read the page after the end of the daemon.
	runtime.AddCleanup(writer, func(memory []byte) { _ = unix.Munmap(memory) }, memory)
	// F_SEAL_FUTURE_WRITE forbids every write except through the existing mapping.
	const seals = unix.F_SEAL_SHRINK | unix.F_SEAL_GROW | unix.F_SEAL_SEAL | unix.F_SEAL_FUTURE_WRITE
	if _, err = unix.FcntlInt(uintptr(file), unix.F_ADD_SEALS, seals); err != nil {
		return nil, err
	}
	return &sharedPage{Writer: writer, file: file, rights: unix.UnixRights(file)}, nil
}

// close closes the daemon's file. Programs keep the page, where the lease ends at its time.
func (p *sharedPage) close() { unix.Close(p.file) }

// passPage implements shell.
func (l *epollLoop) passPage(id uint64) {
	c := l.sessions[id]
	if c == nil || !c.local || c.pages == mostPages {
		return
	}
	l.sharePage()
	if l.shared != nil {
		c.passes = true
		c.pages++
	}
}

// sharePage implements shell.
func (l *epollLoop) sharePage() {
	if l.shared != nil || l.noPage {
		return
	}
	var err error
	l.shared, err = newSharedPage()
	if err != nil {
		l.noPage = true // other processes ask the daemon for each read
		l.log(slog.LevelDebug, "cannot share memory with programs on this host", err)
		return
	}
	l.showPage(l.shared.Writer)
}
