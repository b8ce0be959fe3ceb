// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"evensong/internal/admin"
	"evensong/internal/server/budget"
	"evensong/internal/server/host"
	"evensong/internal/server/setup"
)

const (
	// handshakeTime bounds the handshakes of a connection, and the headers of a request in HTTP/1.
	handshakeTime = 10 * time.Second
	// preface begins each connection of HTTP/2, and no request of HTTP/1.
	preface = "PRI "
	// connectionBytes covers the buffers and goroutines of a connection. TLS adds tlsBytes.
	connectionBytes = 64 << 10
	tlsBytes        = 48 << 10
)

// A client is one connection to the port.
type client struct {
	net.Conn
	listener    *setup.EtcdListener
	tls         *tls.ConnectionState // nil: the listener has no TLS
	socket      net.Conn             // below TLS
	first       []byte               // bytes that handshake has taken, and Read returns first
	open        context.Context      // ends with the connection
	cancel      func()
	isHTTP2     bool
	offersHTTP1 bool // in its TLS handshake; see http2.go

	listOnce sync.Once
	listed   host.EtcdClient // see server.list

	opened  atomic.Int32 // streams and lasting calls since the last Read
	opening pacer
	ending  pacer // apart from opening, so that Read never waits behind streams that end

	account    *budget.Account
	unread     unreadList
	turns      *semaphore.Weighted // see mostTurns
	scans      *semaphore.Weighted // one at a time, so that the connections take turns
	longResult *semaphore.Weighted // held by the one update whose long result waits for memory
	spans      *semaphore.Weighted // see spanRoom
}

// clientOf returns the connection on which the request of a context has come, in gRPC or in JSON.
func clientOf(ctx context.Context) *client {
	p, _ := peer.FromContext(ctx)
	return p.AuthInfo.(*client)
}

// AuthType lets gRPC carry a client in the contexts of its requests.
func (*client) AuthType() string { return "evensong" }

func (c *client) Read(b []byte) (n int, err error) {
	if len(c.first) > 0 {
		n = copy(b, c.first)
		c.first = c.first[n:]
		return n, nil
	}
	opened := c.opened.Swap(0)
	isBurst := opened > 0 && c.opening.pass(int(opened))
	if isBurst {
		b = b[:min(len(b), burstBytes)]
	}
	return c.Conn.Read(b)
}

// Write makes an answer in HTTP/1 a debt of the client. HTTP/2 has its debts in unread, and in owedWriter.
func (c *client) Write(b []byte) (int, error) {
	if c.isHTTP2 {
		return c.Conn.Write(b)
	}
	return admin.WriteOwed(c.Conn, c.account, b)
}

// Close sends no alert of TLS, which would wait for a client that does not read.
func (c *client) Close() error {
	c.cancel()
	return c.socket.Close()
}

// handshake starts TLS if the listener has it, and reads the first bytes.
func (c *client) handshake(h *host.Host) error {
	_ = c.SetDeadline(time.Now().Add(handshakeTime))
	if c.listener.TLS != nil {
		choose := func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			c.offersHTTP1 = slices.Contains(hello.SupportedProtos, "http/1.1")
			return c.listener.TLS(hello)
		}
		before := h.TLS()
		secure := tls.Server(c.socket, &tls.Config{GetConfigForClient: choose})
		if err := secure.Handshake(); err != nil {
			return err
		}
		c.Conn, c.tls = secure, new(secure.ConnectionState())
		context.AfterFunc(c.open, h.FollowTLS(c, before, c.tls))
	}
	c.first = make([]byte, len(preface))
	if _, err := io.ReadFull(c.Conn, c.first); err != nil {
		return err
	}
	return c.SetDeadline(time.Time{})
}

// accept gives each connection to the server of its protocol, until the listeners close. Then it waits for the end of
// all connections.
func (s *server) accept(forGRPC, forJSON *queue) {
	// The other half of the file descriptors remains for native clients and the disk.
	slots := make(chan struct{}, max(host.SessionLimit(0, false, false)/2, 1))
	var all sync.WaitGroup
	for i := range s.Listeners {
		all.Go(func() { s.acceptAt(&s.Listeners[i], slots, forGRPC, forJSON) })
	}
	all.Wait()
}

// acceptAt serves one listener. Each connection holds one of slots.
func (s *server) acceptAt(l *setup.EtcdListener, slots chan struct{}, forGRPC, forJSON *queue) {
	var all sync.WaitGroup
	defer all.Wait()
	for {
		socket, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // such as a lack of file descriptors
			s.warnRefused(err.Error())
			time.Sleep(statusTime)
			continue
		}
		select {
		case slots <- struct{}{}:
			all.Go(func() {
				s.serveConn(socket, l, forGRPC, forJSON)
				<-slots
			})
			runtime.Gosched() // many handshakes wait in the kernel, and do not delay the daemon's loop
		default:
			_ = socket.Close()
			s.warnRefused("the port has too many connections; spread the clients over the daemons, or raise ulimit -n")
		}
	}
}

// serveConn serves a connection until it ends.
func (s *server) serveConn(socket net.Conn, l *setup.EtcdListener, forGRPC, forJSON *queue) {
	c := &client{Conn: socket, socket: socket, turns: semaphore.NewWeighted(mostTurns), scans: semaphore.NewWeighted(1)}
	c.listener = l
	c.opening.runnable = s.runnable
	c.ending.runnable = s.runnable
	c.spans = semaphore.NewWeighted(s.spanRoom())
	c.longResult = semaphore.NewWeighted(1)
	c.open, c.cancel = context.WithCancel(s.running)
	defer c.Close()
	overhead := connectionBytes
	if l.TLS != nil {
		overhead += tlsBytes
	}
	c.account = s.budget.Open(overhead, func() {
		s.log.Warn("client is reading too slowly, or sending too slowly; etcd's port closes its connection",
			"peer", socket.RemoteAddr().String(), "reason", "other clients need the memory that it holds")
		_ = c.Close()
	})
	if c.account == nil {
		s.warnFull("connections")
		return
	}
	defer c.account.Close()
	defer c.unread.close()
	context.AfterFunc(c.open, func() { _ = socket.Close() })
	if err := c.handshake(s.Host); err != nil {
		if plain, ok := errors.AsType[tls.RecordHeaderError](err); ok && plain.Conn != nil {
			_, _ = io.WriteString(socket, "HTTP/1.0 400 Bad Request\r\n\r\nThis port needs TLS. Use https://.\n")
		}
		if !errors.Is(err, io.EOF) && l.TLS != nil && c.tls == nil && c.open.Err() == nil { // probes only connect
			s.warnRefused("TLS with " + socket.RemoteAddr().String() + ": " + err.Error())
		}
		return
	}
	q := forJSON
	c.isHTTP2 = string(c.first) == preface
	if c.isHTTP2 && !c.offersHTTP1 {
		q = forGRPC
	}
	select {
	case q.clients <- c:
		<-c.open.Done()
	case <-q.closed:
	}
}

// warnRefused logs one refusal a minute at most.
func (s *server) warnRefused(reason string) {
	if s.acceptLog.allows(time.Minute) {
		s.log.Warn("cannot accept a client of etcd's port", "reason", reason)
	}
}

// warnFull logs a refusal for lack of memory, at most once a minute.
func (s *server) warnFull(what string) {
	if s.fullLog.allows(time.Minute) {
		s.log.Warn("cannot accept a client of etcd's port", "reason", "the daemon has no memory for further "+what+
			"; spread the clients over the daemons, or give this one more memory")
	}
}

// A queue is the listener of the server for one protocol.
type queue struct {
	net.Listener // for its address
	clients      chan *client
	closed       chan struct{}
	once         sync.Once
}

func newQueue(l net.Listener) *queue {
	return &queue{Listener: l, clients: make(chan *client), closed: make(chan struct{})}
}

func (q *queue) Accept() (net.Conn, error) {
	select {
	case c := <-q.clients:
		return c, nil
	case <-q.closed:
		return nil, net.ErrClosed
	}
}

func (q *queue) Close() error {
	q.once.Do(func() { close(q.closed) })
	return nil
}

// handshakeDone tells gRPC that its connections have had their handshake.
type handshakeDone struct {
	credentials.TransportCredentials
}

func (handshakeDone) ServerHandshake(c net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return c, c.(*client), nil
}
