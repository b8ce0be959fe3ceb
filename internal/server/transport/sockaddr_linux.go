// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"unsafe"

	"golang.org/x/sys/unix"
)

// parse turns the kernel's address into ours. An unknown family gives the invalid address.
func (b *Batch) parse(sa *unix.RawSockaddrInet6) netip.AddrPort {
	port := binary.BigEndian.Uint16((*[2]byte)(unsafe.Pointer(&sa.Port))[:])
	switch sa.Family {
	case unix.AF_INET:
		return netip.AddrPortFrom(netip.AddrFrom4((*unix.RawSockaddrInet4)(unsafe.Pointer(sa)).Addr), port)
	case unix.AF_INET6:
		a := netip.AddrFrom16(sa.Addr)
		if a.Is4In6() {
			return netip.AddrPortFrom(a.Unmap(), port)
		}
		if sa.Scope_id != 0 {
			a = a.WithZone(b.zoneName(sa.Scope_id))
		}
		return netip.AddrPortFrom(a, port)
	}
	return netip.AddrPort{}
}

// format turns our address into the kernel's and returns its length.
func (b *Batch) format(sa *unix.RawSockaddrInet6, to netip.AddrPort) (uint32, error) {
	a := to.Addr()
	binary.BigEndian.PutUint16((*[2]byte)(unsafe.Pointer(&sa.Port))[:], to.Port())
	if b.is4 && (b.ipv6 == 0 || !isIPv6(a)) {
		a = a.Unmap()
		if !a.Is4() {
			return 0, fmt.Errorf("send to %v: the socket %v supports only IPv4", to, b.local)
		}
		sa4 := (*unix.RawSockaddrInet4)(unsafe.Pointer(sa))
		sa4.Family = unix.AF_INET
		sa4.Addr = a.As4()
		return unix.SizeofSockaddrInet4, nil
	}
	if !a.IsValid() {
		return 0, fmt.Errorf("send to %v: no address", to)
	}
	sa.Family = unix.AF_INET6
	sa.Addr = a.As16() // maps IPv4
	sa.Flowinfo = 0    // an IPv4 address may have been there
	sa.Scope_id = 0
	if z := a.Zone(); z != "" {
		var err error
		if sa.Scope_id, err = b.zone(z); err != nil {
			return 0, err
		}
	}
	return unix.SizeofSockaddrInet6, nil
}

// zone is the interface number of a zone's name.
func (b *Batch) zone(name string) (uint32, error) {
	if name == "" {
		return 0, nil
	}
	if n, ok := b.zoneNumber[name]; ok {
		return n, nil
	}
	var number uint32
	if ifi, err := net.InterfaceByName(name); err == nil {
		number = uint32(ifi.Index)
	} else if n, err := strconv.ParseUint(name, 10, 32); err == nil {
		number = uint32(n)
	} else {
		return 0, fmt.Errorf("zone %q: unknown interface", name)
	}
	if len(b.zoneNumber) >= scopedAddrs {
		clear(b.zoneNumber)
	}
	b.zoneNumber[name] = number
	return number, nil
}

// zoneName is the name of an interface number.
func (b *Batch) zoneName(number uint32) string {
	if s, ok := b.zoneNames[number]; ok {
		return s
	}
	s := strconv.FormatUint(uint64(number), 10)
	if ifi, err := net.InterfaceByIndex(int(number)); err == nil {
		s = ifi.Name
	}
	if len(b.zoneNames) >= scopedAddrs {
		clear(b.zoneNames)
	}
	b.zoneNames[number] = s
	return s
}
