// SPDX-License-Identifier: Apache-2.0

package dev

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"path/filepath"
	"time"

	"evensong/internal/admin/simui"
	"evensong/internal/admin/web"
)

// page is the cluster in a browser. It has one address, also while daemons start and stop: it forwards requests to a
// running daemon, which checks the token.
type page struct {
	tokenFile string
	token     string
	listen    string
	server    *http.Server
	to        *http.Transport
	endBuild  func() // of the simulator
}

// unavailable is the answer if no daemon runs.
const unavailable = `{"code":"unavailable","error":"no daemon answers","next":"start one where \"evensong dev\" runs"}`

// newPage serves the page, with a token that is valid while this program runs. The file of the token is in dir.
// answering returns the admin address of a running daemon; empty: none runs.
func newPage(dir string, answering func() string) (*page, error) {
	p := &page{tokenFile: filepath.Join(dir, "token"), token: rand.Text(), to: &http.Transport{DisableCompression: true}}
	if err := os.WriteFile(p.tokenFile, []byte("admin "+p.token+" operate read=*\n"), 0o600); err != nil {
		return nil, fmt.Errorf("token for the page: %w", err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("the page: %w", err)
	}
	p.listen = l.Addr().String()
	mux := http.NewServeMux()
	for pattern, file := range web.Handlers() {
		mux.HandleFunc(pattern, file)
	}
	ctx, cancel := context.WithCancel(context.Background())
	p.endBuild = cancel
	mux.Handle("GET /simulator", simui.Builder(ctx))
	quiet := log.New(io.Discard, "", 0) // browsers disconnect in the middle of answers
	mux.Handle("/", &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host = "http", answering()
			r.Out.Host = r.In.Host // the daemon compares it with the site of the request
		},
		Transport: p.to,
		ErrorLog:  quiet,
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) {
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusServiceUnavailable)
			_, _ = io.WriteString(w, unavailable)
		},
	})
	p.server = &http.Server{Handler: mux, ErrorLog: quiet, ReadHeaderTimeout: 10 * time.Second}
	go func() {
		if err := p.server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			l.Close()
		}
	}()
	return p, nil
}

func (p *page) close() {
	p.endBuild()
	p.server.Close()
	p.to.CloseIdleConnections()
}

// address opens the page with the token, so that it does not ask for one. Browsers do not send the part after the #.
func (p *page) address() string { return "http://" + p.listen + "/#token=" + p.token }

// simulator is the address of a cluster in slow motion. It needs no token.
func (p *page) simulator() string { return "http://" + p.listen + "/simulator" }
