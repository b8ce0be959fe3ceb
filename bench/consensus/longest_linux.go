// SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A syncTrace has a buffer for each CPU and each tracepoint of fsync and fdatasync.
type syncTrace struct{ buffers []traceBuffer }

// A traceBuffer is the ring of a perf event.
type traceBuffer struct {
	fd       int
	page     *unix.PerfEventMmapPage
	data     []byte
	isReturn bool
}

const (
	// traceBytes holds 87,000 samples. A measurement with more syncs on one CPU fails.
	traceBytes = 2 << 20
	// sampleBytes is the size of a record: type 4, flags 2, size 2, process 4, thread 4, time 8.
	sampleBytes = 24
)

// sharedTrace stays open until the process ends, because the kernel is slow to remove a tracepoint.
var sharedTrace = sync.OnceValues(openSyncTrace)

func openSyncTrace() (*syncTrace, error) {
	tracefs, err := openTracefs()
	if err != nil {
		return nil, fmt.Errorf("open tracefs: %w", err)
	}
	defer unix.Close(tracefs)
	t := &syncTrace{}
	for _, name := range []string{"enter_fsync", "exit_fsync", "enter_fdatasync", "exit_fdatasync"} {
		text, err := os.ReadFile(fmt.Sprintf("/proc/self/fd/%d/events/syscalls/sys_%s/id", tracefs, name))
		if err != nil {
			return nil, err
		}
		id, _ := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64) // the kernel writes a number
		err = t.add(id, strings.HasPrefix(name, "exit"))
		if err != nil {
			return nil, fmt.Errorf("trace sys_%s: %w", name, err)
		}
	}
	return t, nil
}

// openTracefs returns a mount that has no path, so that it ends with its descriptor.
func openTracefs() (int, error) {
	fs, err := unix.Fsopen("tracefs", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return 0, err
	}
	defer unix.Close(fs)
	err = unix.FsconfigCreate(fs)
	if err != nil {
		return 0, err
	}
	return unix.Fsmount(fs, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_RDONLY)
}

// add opens a tracepoint on each CPU that the members, which inherit this process's affinity, can use.
func (t *syncTrace) add(tracepoint uint64, isReturn bool) error {
	var cpus unix.CPUSet
	err := unix.SchedGetaffinity(0, &cpus)
	if err != nil {
		return err
	}
	attr := unix.PerfEventAttr{Type: unix.PERF_TYPE_TRACEPOINT, Config: tracepoint, Sample: 1,
		Sample_type: unix.PERF_SAMPLE_TID | unix.PERF_SAMPLE_TIME,
		Bits:        unix.PerfBitDisabled | unix.PerfBitUseClockID, Clockid: unix.CLOCK_MONOTONIC}
	attr.Size = uint32(unsafe.Sizeof(attr))
	for cpu, left := 0, cpus.Count(); left > 0; cpu++ {
		if !cpus.IsSet(cpu) {
			continue
		}
		left--
		fd, err := unix.PerfEventOpen(&attr, -1, cpu, -1, unix.PERF_FLAG_FD_CLOEXEC)
		if err != nil {
			return err
		}
		memory, err := unix.Mmap(fd, 0, os.Getpagesize()+traceBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		if err != nil {
			return errors.Join(err, unix.Close(fd))
		}
		page := (*unix.PerfEventMmapPage)(unsafe.Pointer(&memory[0]))
		t.buffers = append(t.buffers, traceBuffer{fd, page, memory[os.Getpagesize():], isReturn})
	}
	return nil
}

// start records the syncs of all processes until the call of stop. Only one recording may run at a time.
func (t *syncTrace) start() (stop func() ([]syncEvent, error)) {
	var begin unix.Timespec
	err := errors.Join(unix.ClockGettime(unix.CLOCK_MONOTONIC, &begin), t.control(unix.PERF_EVENT_IOC_ENABLE))
	return func() (events []syncEvent, _ error) {
		err = errors.Join(err, t.control(unix.PERF_EVENT_IOC_DISABLE))
		for _, b := range t.buffers {
			taken, isComplete := b.take(time.Duration(begin.Nano()))
			events = append(events, taken...)
			if !isComplete {
				err = errors.New("too many syncs for the trace: use a shorter -time")
			}
		}
		return events, err
	}
}

func (t *syncTrace) control(request uint) (err error) {
	for _, b := range t.buffers {
		err = errors.Join(err, unix.IoctlSetInt(b.fd, request, 0))
	}
	return err
}

// take empties the buffer. A full one has probably lost events.
func (b traceBuffer) take(begin time.Duration) (events []syncEvent, isComplete bool) {
	tail, head := b.page.Data_tail, atomic.LoadUint64(&b.page.Data_head)
	order := binary.NativeEndian
	for at := tail; at < head; {
		field := func(offset uint64) []byte { return b.data[(at+offset)%traceBytes:] } // no field wraps around
		if order.Uint32(field(0)) == unix.PERF_RECORD_SAMPLE {
			events = append(events, syncEvent{process: int(order.Uint32(field(8))), thread: int(order.Uint32(field(12))),
				at: time.Duration(order.Uint64(field(16))) - begin, isReturn: b.isReturn})
		}
		at += uint64(order.Uint16(field(6)))
	}
	atomic.StoreUint64(&b.page.Data_tail, head)
	return events, head-tail < traceBytes-sampleBytes
}
