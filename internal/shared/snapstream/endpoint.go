// SPDX-License-Identifier: Apache-2.0

// Package snapstream copies a snapshot of a store directly from one program to another. Neither end buffers it.
//
// Each run of a program makes a certificate and a secret. It publishes the secret and the hash of the certificate in
// the replicated data. Both ends use TLS 1.3, and accept only published hashes, which proves that the peer may write
// the space. The receiver also presents the donor's secret, which proves that it may read the space.
//
//	receiver   "EVT1" · the donor's secret 16 · the least index 8; later, one byte for each chunk that it has read
//	donor      1, or 0 for a refusal · the mark or the reason: length 1, bytes; then chunks: length 4, bytes
//
// An empty chunk ends the snapshot. So TLS detects damage, and the last chunk detects truncation. The donor paces the
// chunks by the delay of their acknowledgments, so that the transfer leaves capacity for the token.
package snapstream

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

const (
	magic       = "EVT1"
	secretBytes = 16

	// idleTime without progress ends a transfer, however large. There is no overall deadline.
	idleTime = 2 * time.Minute
	// briefIdleTime replaces idleTime for a peer whose entry is gone, or that has not authenticated yet.
	briefIdleTime = 5 * time.Second
	// watchInterval is the time between two checks for progress.
	watchInterval = time.Second
)

// A Key is the hash of a certificate.
type Key = [sha256.Size]byte

// A Peer has the facts that a program publishes about its endpoint.
type Peer struct {
	Address string
	Key     Key
	Secret  [secretBytes]byte
}

// Dial connects to the address of a peer.
type Dial func(ctx context.Context, address string) (net.Conn, error)

// An Endpoint sends and receives the snapshots of one store. All methods may be called concurrently.
type Endpoint struct {
	Peer

	certificate tls.Certificate
	listener    net.Listener
	dial        Dial
	accepted    chan net.Conn
	closed      chan struct{}
	acceptor    sync.WaitGroup
}

// New returns an endpoint that owns a listener. It closes the listener if it fails.
func New(l net.Listener, dial Dial) (*Endpoint, error) {
	public, private, _ := ed25519.GenerateKey(nil) // the system's source of random numbers cannot fail
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, public, private)
	if err != nil {
		_ = l.Close()
		return nil, err
	}
	e := &Endpoint{listener: l, dial: dial, accepted: make(chan net.Conn), closed: make(chan struct{})}
	e.certificate = tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}
	e.Address, e.Key = l.Addr().String(), sha256.Sum256(der)
	_, _ = rand.Read(e.Secret[:])
	e.acceptor.Go(e.accept)
	return e, nil
}

// Close closes the listener. Call it once, after Serve has returned.
func (e *Endpoint) Close() {
	close(e.closed)
	_ = e.listener.Close()
	e.acceptor.Wait()
}

// accept passes connections to Serve until Close.
func (e *Endpoint) accept() {
	for {
		conn, err := e.listener.Accept()
		if err != nil { // for example, the process has no free descriptor
			select {
			case <-time.After(watchInterval):
				continue
			case <-e.closed:
				return
			}
		}
		select {
		case e.accepted <- conn:
		case <-e.closed:
			_ = conn.Close()
			return
		}
	}
}

var errStranger = errors.New("the peer's certificate belongs to no running store of this state machine")

// secure returns a configuration for both ends, which accepts a peer by the hash of its certificate.
func (e *Endpoint) secure(accepts func(Key) bool) *tls.Config {
	return &tls.Config{
		Certificates:           []tls.Certificate{e.certificate},
		MinVersion:             tls.VersionTLS13,
		SessionTicketsDisabled: true,
		ClientAuth:             tls.RequireAnyClientCert,
		InsecureSkipVerify:     true, // the hash replaces the chain of authorities
		VerifyConnection: func(s tls.ConnectionState) error {
			if len(s.PeerCertificates) == 0 || !accepts(sha256.Sum256(s.PeerCertificates[0].Raw)) {
				return errStranger
			}
			return nil
		},
	}
}

var errIdle = errors.New("the peer is silent")

// A watchdog closes a connection when a context ends, or when this end has waited too long for the peer. It needs no
// deadlines, because tunnels ignore them.
type watchdog struct {
	ctx     context.Context
	cancel  context.CancelCauseFunc
	work    sync.WaitGroup
	waits   atomic.Uint64 // rises before and after each wait for the peer, so it is odd during one
	isAlive func() bool
}

// watch starts a watchdog. isAlive reports whether the peer deserves the long timeout.
func watch(ctx context.Context, conn net.Conn, isAlive func() bool) *watchdog {
	w := &watchdog{isAlive: isAlive}
	w.ctx, w.cancel = context.WithCancelCause(ctx)
	w.work.Go(func() {
		w.run()
		_ = conn.Close()
	})
	return w
}

func (w *watchdog) run() {
	ticker := time.NewTicker(watchInterval)
	defer ticker.Stop()
	var last uint64
	var idle time.Duration
	for {
		select {
		case <-ticker.C:
		case <-w.ctx.Done():
			return
		}
		waits := w.waits.Load()
		idle += watchInterval
		if waits != last || waits%2 == 0 {
			last, idle = waits, 0
		}
		if idle >= idleTime || (idle >= briefIdleTime && !w.isAlive()) {
			w.cancel(errIdle)
		}
	}
}

// await runs a call that waits for the peer. If the watchdog has closed the connection, the error says why.
func (w *watchdog) await(call func() error) error {
	w.waits.Add(1)
	err := call()
	w.waits.Add(1)
	if err != nil && w.ctx.Err() != nil {
		return context.Cause(w.ctx)
	}
	return err
}

// close closes the connection, and waits for the goroutines of work.
func (w *watchdog) close() {
	w.cancel(net.ErrClosed)
	w.work.Wait()
}
