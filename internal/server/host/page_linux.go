// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"log/slog"

	"golang.org/x/sys/unix"

	"evensong/internal/shared/shm"
)

// mostPages is how often the daemon passes the page to a client. A client requests it again if its library has missed
// the first one.
const mostPages = 8

// A sharedPage is the daemon's side of a page (package shm).
type sharedPage struct {
	*shm.Writer
	memory []byte
	file   int
	rights []byte // control message that passes the file
}

// newSharedPage creates a page in a file without a name. Programs can neither write to it nor shorten it.
func newSharedPage() (p *sharedPage, err error) {
	file, err := unix.MemfdCreate("evensong-page", unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING|unix.MFD_NOEXEC_SEAL)
	if errors.Is(err, unix.EINVAL) { // older kernels
		file, err = unix.MemfdCreate("evensong-page", unix.MFD_CLOEXEC|unix.MFD_ALLOW_SEALING)
	}
	if err != nil {
		return nil, err
	}
	p = &sharedPage{file: file, rights: unix.UnixRights(file)}
	defer func() {
		if err != nil {
			p.close()
		}
	}()
	// Without reserved memory, a write could find none and crash the daemon.
	if err = unix.Fallocate(file, 0, 0, shm.Size); err != nil {
		return nil, err
	}
	if p.memory, err = unix.Mmap(file, 0, shm.Size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED); err != nil {
		return nil, err
	}
	// F_SEAL_FUTURE_WRITE forbids every write except through the existing mapping.
	const seals = unix.F_SEAL_SHRINK | unix.F_SEAL_GROW | unix.F_SEAL_SEAL | unix.F_SEAL_FUTURE_WRITE
	if _, err = unix.FcntlInt(uintptr(file), unix.F_ADD_SEALS, seals); err != nil {
		return nil, err
	}
	p.Writer = shm.NewWriter(p.memory)
	return p, nil
}

// close unmaps the daemon's side. Programs keep theirs, where the lease ends at its time.
func (p *sharedPage) close() {
	if p.memory != nil {
		_ = unix.Munmap(p.memory)
	}
	unix.Close(p.file)
}

// passPage implements shell.
func (l *epollLoop) passPage(id uint64) {
	c := l.sessions[id]
	if c == nil || !c.local || c.pages == mostPages || l.noPage {
		return
	}
	if l.shared == nil {
		var err error
		if l.shared, err = newSharedPage(); err != nil {
			l.noPage = true // programs ask the daemon for each read
			l.log(slog.LevelDebug, "cannot share memory with programs on this host", err)
			return
		}
		l.page = l.shared.Writer
		l.page.Show(shm.Values(l.fx.Page), l.fx.Slots)
	}
	c.passes = true
	c.pages++
}
