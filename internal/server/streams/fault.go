// SPDX-License-Identifier: Apache-2.0

package streams

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"

	"evensong/internal/shared/errno"
)

// A Fault is the kind of reason for which an address has no stream.
type Fault string

// The faults.
const (
	FaultRefused     Fault = "refused"     // nothing listens at the port
	FaultUnreachable Fault = "unreachable" // the dial has failed in another way, such as without a route
	FaultSilent      Fault = "silent"      // the dial has timed out, or the signs have ceased
	FaultNoDaemon    Fault = "no-daemon"   // the connection was accepted, but no daemon has answered the hello
	FaultCertificate Fault = "certificate" // one end refuses the other's certificate
	FaultTLS         Fault = "tls"         // only one end has TLS
	FaultUDP         Fault = "udp"         // the daemon there has Transport = udp
	FaultNoService   Fault = "no-service"  // the daemon there has no service of that name
	FaultSelf        Fault = "self"        // the answer has this daemon's own address
	FaultClosed      Fault = "closed"      // the stream has ended
)

// Error is why a dial has failed, or a stream has ended.
type Error struct {
	Fault Fault
	Cause error
}

func (e *Error) Error() string { return e.Cause.Error() }
func (e *Error) Unwrap() error { return e.Cause }

// IsRefusal reports whether one end has refused the stream, so that the next dial will probably fail, too.
func (e *Error) IsRefusal() bool {
	isOfSetting := e.Fault == FaultCertificate || e.Fault == FaultTLS || e.Fault == FaultUDP
	return isOfSetting || e.Fault == FaultRefused || e == errOwnAddress
}

var errSilent = &Error{FaultSilent, errors.New("the other daemon has stopped answering")}

// After errSelf, a load balancer may pick another daemon for the next dial.
var (
	errSelf = &Error{FaultSelf,
		errors.New("the connection leads back to this daemon, or to another one that announces the same address")}
	errOwnAddress = &Error{FaultSelf, errors.New("this daemon announces that address as its own")}
)

var errClientPort = &Error{FaultUDP,
	errors.New("the port admits only clients, so the other daemon uses only UDP, or has another port for daemons")}

// rejectVersion is the only byte with which a port for clients answers a hello.
const rejectVersion = 0xF9

// firstBytes notes how the reply to a hello begins, because TLS hides that.
type firstBytes struct {
	from  io.Reader
	first byte
	count int
}

func (r *firstBytes) Read(b []byte) (int, error) {
	n, err := r.from.Read(b)
	if r.count == 0 && n > 0 {
		r.first = b[0]
	}
	r.count += n
	return n, err
}

func (r *firstBytes) isFromClientPort() bool { return r.count == 1 && r.first == rejectVersion }

// dialError classifies an error of Config.Dial.
func dialError(err error) *Error {
	timeout, isNet := errors.AsType[net.Error](err)
	switch {
	case errno.Is(err, syscall.ECONNREFUSED):
		return &Error{FaultRefused, err}
	case errors.Is(err, context.DeadlineExceeded), isNet && timeout.Timeout():
		return &Error{FaultSilent, err}
	case isAboutCertificate(err): // of the program's own TLS
		return &Error{FaultCertificate, err}
	}
	return &Error{FaultUnreachable, err}
}

// helloError classifies an error on an accepted connection, before the answer.
func helloError(err error) *Error {
	record, isForeign := errors.AsType[tls.RecordHeaderError](err)
	v, isAnswer := parseVerdict(record.RecordHeader[:])
	switch {
	case isForeign && isAnswer && v != accepted:
		return v.refusal()
	case isAlert(err):
		return &Error{FaultCertificate, fmt.Errorf("the other daemon refuses this daemon's certificate: %w", err)}
	case isAboutCertificate(err):
		return &Error{FaultCertificate, err}
	}
	return &Error{FaultNoDaemon, fmt.Errorf("the connection was accepted, but no daemon has answered on it: %w", err)}
}

// isAlert reports whether the other end has aborted TLS.
func isAlert(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "remote error"
}

func isAboutCertificate(err error) bool {
	_, isUnverified := errors.AsType[*tls.CertificateVerificationError](err)
	return isUnverified || isAlert(err)
}

// refusal returns the error for a verdict other than accepted.
func (v verdict) refusal() *Error {
	switch v {
	case needsTLS:
		return &Error{FaultTLS, errors.New("the other daemon demands TLS, and this one has no certificate for peers")}
	case lacksTLS:
		return &Error{FaultTLS, errors.New("this daemon demands TLS, and the other one has no certificate for peers")}
	case lacksRing:
		return &Error{FaultUDP, errors.New("the other daemon uses only UDP")}
	case lacksService:
		return &Error{FaultNoService, errors.New("the other daemon's program has not opened Streams of this name")}
	default:
		return &Error{FaultNoDaemon, fmt.Errorf("the other daemon refuses the stream with the unknown code %d", v)}
	}
}
