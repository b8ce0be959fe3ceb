// SPDX-License-Identifier: Apache-2.0

// Package streams carries the datagrams between daemons as frames on connections, and gives programs further
// connections at the same port. docs/protocol/streams.md has the rules, to which the comments refer as STR-n.
//
// A [Port] accepts and dials connections, and exchanges their hellos. A [Transport] uses it for the ring, and a
// [Service] for a program. To the protocols, a stream is a network that delays and loses datagrams.
//
//	dialer:   0xE5 · [TLS from here] · "EVD1" · address 18 · length 1 · name of a service, empty for the ring
//	acceptor: "EVD1" · verdict 1 · address 18
//
// A dialer with a host name writes "EVD2", and ends its hello with length 1 · host name. The answer then has the same
// magic and the same ending, in which the acceptor's host name may be empty.
//
// An address has an IPv6 address, in which IPv4 is mapped, and a port. Integers are little-endian. On a stream of the
// ring, frames follow from the dialer: length 2 · datagram. The acceptor sends only signs, which are single bytes that
// show that it reads. An empty frame asks for a sign.
package streams

import (
	"encoding/binary"
	"errors"
	"io"
	"math"
	"net/netip"

	"evensong/internal/proto/packet"
	"evensong/internal/server/transport"
)

const (
	// FirstByte begins each connection of a daemon. No protocol of clients begins with it, nor do HTTP and TLS.
	FirstByte = 0xE5
	// MaxServiceName bounds the name of a service, in bytes.
	MaxServiceName = math.MaxUint8

	magic, namedMagic = "EVD1", "EVD2"
	// recordHandshake is the first byte of TLS.
	recordHandshake = 0x16

	addressBytes = 16 + 2
	answerBytes  = len(magic) + 1 + addressBytes
	lengthBytes  = 2
	// maxFrameBytes is the size of the longest frame that a length can describe.
	maxFrameBytes = lengthBytes + math.MaxUint16
)

var (
	sign       = []byte{'.'}
	emptyFrame = []byte{0, 0}
)

// A verdict is the acceptor's answer to a hello.
type verdict uint8

const (
	accepted     verdict = iota
	needsTLS             // the ring's streams need TLS here
	lacksTLS             // the acceptor has no certificate
	lacksRing            // the acceptor's ring uses only UDP
	lacksService         // no service of that name is open
)

var errNoHello = errors.New("the bytes are not from a daemon")

// hello is the dialer's first message.
type hello struct {
	from    netip.AddrPort // only a claim (STR-3)
	service string         // empty: the ring
	host    string         // HOST:PORT; empty: the dialer tells none
}

func (h hello) append(b []byte) []byte {
	if h.host == "" {
		return appendText(appendAddress(append(b, magic...), h.from), h.service)
	}
	return appendText(appendText(appendAddress(append(b, namedMagic...), h.from), h.service), h.host)
}

// readHello reads a hello, and no byte beyond it.
func readHello(r io.Reader) (h hello, err error) {
	var head [len(magic) + addressBytes]byte
	_, err = io.ReadFull(r, head[:])
	if err != nil {
		return hello{}, err
	}
	isNamed := string(head[:len(magic)]) == namedMagic
	if !isNamed && string(head[:len(magic)]) != magic {
		return hello{}, errNoHello
	}
	h.from = parseAddress(head[len(magic):])
	h.service, err = readText(r)
	if err == nil && isNamed {
		h.host, err = readText(r)
		if err == nil && !packet.IsHostName(h.host) {
			err = errNoHello
		}
	}
	return h, err
}

// answer is the acceptor's first message.
type answer struct {
	verdict verdict
	from    netip.AddrPort
	isNamed bool   // the hello had a host name
	host    string // only with isNamed; may be empty
}

func (a answer) append(b []byte) []byte {
	if !a.isNamed {
		return appendAddress(append(append(b, magic...), byte(a.verdict)), a.from)
	}
	return appendText(appendAddress(append(append(b, namedMagic...), byte(a.verdict)), a.from), a.host)
}

// readAnswer reads an answer, and no byte beyond it.
func readAnswer(r io.Reader) (a answer, err error) {
	var b [answerBytes]byte
	_, err = io.ReadFull(r, b[:])
	if err != nil {
		return answer{}, err
	}
	v, ok := parseVerdict(b[:])
	a = answer{verdict: v, from: parseAddress(b[len(magic)+1:]), isNamed: string(b[:len(magic)]) == namedMagic}
	if a.isNamed {
		a.host, err = readText(r)
	} else if !ok {
		return answer{}, errNoHello
	}
	return a, err
}

func appendText(b []byte, s string) []byte { return append(append(b, byte(len(s))), s...) }

func readText(r io.Reader) (string, error) {
	var length [1]byte
	_, err := io.ReadFull(r, length[:])
	if err != nil {
		return "", err
	}
	text := make([]byte, length[0])
	_, err = io.ReadFull(r, text)
	return string(text), err
}

// parseVerdict needs only the first five bytes of an answer, which are all that crypto/tls shows of a foreign record.
func parseVerdict(b []byte) (v verdict, ok bool) {
	return verdict(b[len(magic)]), string(b[:len(magic)]) == magic
}

func appendAddress(b []byte, a netip.AddrPort) []byte {
	ip := a.Addr().As16()
	return binary.LittleEndian.AppendUint16(append(b, ip[:]...), a.Port())
}

func parseAddress(b []byte) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom16([16]byte(b)).Unmap(), binary.LittleEndian.Uint16(b[16:]))
}

func appendFrame(b, datagram []byte) []byte {
	return append(binary.LittleEndian.AppendUint16(b, uint16(len(datagram))), datagram...)
}

// wholeFrames returns the length of the complete frames at the beginning of b.
func wholeFrames(b []byte) int {
	n, _ := firstFrames(b, len(b))
	return n
}

// firstFrames is wholeFrames for at most so many frames. It also returns their number.
func firstFrames(b []byte, most int) (n, count int) {
	for ; count < most && len(b)-n >= lengthBytes; count++ {
		end := n + lengthBytes + int(binary.LittleEndian.Uint16(b[n:]))
		if end > len(b) {
			break
		}
		n = end
	}
	return n, count
}

// appendDatagrams appends a copy of d for each datagram in complete frames. It skips empty frames, and counts the
// datagrams that UDP could not carry.
func appendDatagrams(out []transport.Datagram, frames []byte, d transport.Datagram) (_ []transport.Datagram, long int) {
	for len(frames) > 0 {
		end := lengthBytes + int(binary.LittleEndian.Uint16(frames))
		d.Bytes, frames = frames[lengthBytes:end:end], frames[end:]
		switch {
		case len(d.Bytes) > packet.MaxDatagram:
			long++
		case len(d.Bytes) > 0:
			out = append(out, d)
		}
	}
	return out, long
}
