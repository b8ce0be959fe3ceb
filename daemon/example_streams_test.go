// SPDX-License-Identifier: Apache-2.0

package daemon_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"evensong/daemon"
	"evensong/replicated"
)

// Upgrades implements [daemon.Streams] on the program's HTTP server. Each connection begins as a request.
type Upgrades struct {
	addr  net.Addr // of the server
	conns chan net.Conn
	ctx   context.Context
	close context.CancelFunc
}

func NewUpgrades(addr net.Addr) *Upgrades {
	ctx, cancel := context.WithCancel(context.Background())
	return &Upgrades{addr, make(chan net.Conn), ctx, cancel}
}

const upgradeHeaders = "Connection: Upgrade\r\nUpgrade: evensong\r\n\r\n"

// ServeHTTP passes the connection of a request to Accept.
func (u *Upgrades) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	c, _, err := http.NewResponseController(w).Hijack() // the dialer sends nothing before the response
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	_, _ = io.WriteString(c, "HTTP/1.1 101 Switching Protocols\r\n"+upgradeHeaders) // the daemon finds an error
	select {
	case u.conns <- c:
	case <-u.ctx.Done():
		_ = c.Close()
	}
}

func (u *Upgrades) Accept() (net.Conn, error) {
	select {
	case c := <-u.conns:
		return c, nil
	case <-u.ctx.Done():
		return nil, net.ErrClosed
	}
}

func (u *Upgrades) Dial(ctx context.Context, address string) (net.Conn, error) {
	c, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err // unchanged or wrapped, because "connection refused" lets the daemon detect a crash sooner
	}
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	_, _ = io.WriteString(c, "GET /ring HTTP/1.1\r\nHost: "+address+"\r\n"+upgradeHeaders)
	response, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err == nil && response.StatusCode != http.StatusSwitchingProtocols {
		err = fmt.Errorf("the server answers %q", response.Status)
	}
	if err != nil {
		_ = c.Close()
		return nil, err
	}
	return c, response.Body.Close()
}

func (u *Upgrades) Addr() net.Addr { return u.addr }

// Close leaves the HTTP server running.
func (u *Upgrades) Close() error {
	u.close()
	return nil
}

// Each member has a single port, which its HTTP server shares with the ring. Here, three members run in one process.
func Example_onePort() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	check := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}
	names := []string{"a", "b", "c"}
	key := strings.Repeat("0123456789abcdef", 4) // use "openssl rand -hex 32"
	var listeners []net.Listener
	var peers []netip.AddrPort
	for range names {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		check(err)
		listeners, peers = append(listeners, l), append(peers, l.Addr().(*net.TCPAddr).AddrPort())
	}

	var members []*daemon.Daemon
	for i, name := range names {
		listener := listeners[i]

		ring := NewUpgrades(listener.Addr())
		mux := http.NewServeMux()
		mux.Handle("GET /ring", ring)
		cfg := daemon.Config{Name: name, Voters: names, Peers: peers, ClusterKey: key, Streams: ring}
		cfg.DataInMemory = true // a service sets StateDir
		d, err := daemon.Start(ctx, cfg)
		check(err)
		defer d.Close()

		mux.HandleFunc("GET /name", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, name) })
		server := &http.Server{Handler: mux, ReadHeaderTimeout: time.Minute}
		go func() { _ = server.Serve(listener) }() // it ends with Close
		defer server.Close()
		members = append(members, d)
	}

	var prices []*replicated.Map[int]
	for _, d := range members {
		s, err := d.Open(ctx, "shop")
		check(err)
		m, err := replicated.OpenMap[int](ctx, s, "prices")
		check(err)
		prices = append(prices, m)
	}
	check(prices[0].Put(ctx, "tea", 3))
	fmt.Println(prices[2].Get(ctx, "tea"))

	response, err := http.Get("http://" + peers[1].String() + "/name")
	check(err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	fmt.Println(string(body), err)
	// Output:
	// 3 <nil>
	// b <nil>
}
