// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"evensong/client"
	"evensong/internal/admin"
	"evensong/internal/proto/datajson"
	"evensong/internal/shared/dataclient"
	"evensong/internal/testing/testcluster"
)

// defaults says what each way to start a daemon permits. A row has a way, and the settings beyond its defaults:
//
//	file     "evensong serve" on two hosts, with a file     dir     a state directory
//	flags    the same with --peer and --data-voters         memory  DataDurability = memory, or DataInMemory
//	Config   two programs with a daemon.Config              key     a cluster key
//	Load     two programs with daemon.Load                  tls     TLS for clients, with optional certificates
//	package  the package's service and file                 etcd    EtcdListen = :2379
//	dev      "evensong dev"                                 alone   one host, and no peers
//	                                                        listen  Config.Listen at all addresses
//	                                                        bind    Config.Bind at all addresses
//
// The first seven columns are clients of the first daemon, which read data (r), write it (w) and join a group (g):
//
//	unix    at the Unix socket             cert    the stranger with a certificate
//	local   at loopback                    spread  the stranger in Spread's protocol
//	member  on the second daemon's host    etcd    the stranger at etcd's port
//	other   on a stranger's host
//
// The stranger then starts a daemon that has the first one as its peer, and the key if there is one. It joins, or the
// cluster refuses it, or it finds the port closed. The last column says what a restart of all daemons does to a write.
const defaults = `
                                  unix  local  member  other  cert  spread  etcd  daemon   restart
file     dir                      rwg   rwg    rwg     --g    ---   --g     --    refused  kept
file     dir key tls etcd         rwg   rwg    rwg     --g    rwg   --g     rw    refused  kept
file     tls etcd                 r-g   r-g    r-g     --g    r-g   --g     r-    refused  -
file     memory etcd              rwg   rwg    rwg     --g    ---   --g     rw    refused  lost
flags    dir                      rwg   rwg    rwg     --g    ---   --g     --    refused  kept
flags    dir key tls etcd         rwg   rwg    rwg     --g    rwg   --g     rw    joins    kept
flags    tls etcd                 r-g   r-g    r-g     --g    r-g   --g     r-    refused  -
flags    memory etcd              rwg   rwg    rwg     --g    ---   --g     rw    refused  lost
flags    alone dir                rwg   rwg    ---     ---    ---   ---     --    closed   kept
flags    alone                    r-g   r-g    ---     ---    ---   ---     --    closed   -
Config   dir                      rwg   ---    ---     ---    ---   ---     --    refused  kept
Config   listen dir               rwg   rwg    rwg     --g    ---   --g     --    refused  kept
Config   listen dir key tls etcd  rwg   rwg    rwg     --g    rwg   --g     rw    joins    kept
Config   listen tls etcd          r-g   r-g    r-g     --g    r-g   --g     r-    refused  -
Config   listen memory etcd       rwg   rwg    rwg     --g    ---   --g     rw    refused  lost
Config   alone dir                rwg   ---    ---     ---    ---   ---     --    closed   kept
Config   alone listen dir etcd    rwg   rwg    --g     --g    ---   --g     rw    closed   kept
Config   alone dir bind           rwg   ---    ---     ---    ---   ---     --    refused  kept
Config   alone dir key            rwg   ---    ---     ---    ---   ---     --    joins    kept
Load     dir                      rwg   rwg    rwg     --g    ---   --g     --    refused  kept
Load     dir key tls etcd         rwg   rwg    rwg     --g    rwg   --g     rw    refused  kept
Load     tls etcd                 r-g   r-g    r-g     --g    r-g   --g     r-    refused  -
Load     memory etcd              rwg   rwg    rwg     --g    ---   --g     rw    refused  lost
package  alone                    rwg   rwg    ---     ---    ---   ---     --    closed   kept
dev      alone                    rwg   rwg    ---     ---    ---   ---     --    closed   lost
`

// The hosts of a row.
const (
	firstHost = iota
	secondHost
	strangerHost
)

// rowsAtOnce bounds the rows that run together. They mostly wait, so they need not follow the number of processors.
const rowsAtOnce = 4

func TestDefaults(t *testing.T) {
	cables(t)
	t.Parallel()
	embedder := buildEmbedder(t)
	lines := strings.Split(strings.TrimSpace(defaults), "\n")
	columns := strings.Fields(lines[0])
	var rows sync.WaitGroup
	turns := make(chan struct{}, rowsAtOnce)
	for _, line := range lines[1:] {
		words := strings.Fields(line)
		settings, want := words[:len(words)-len(columns)], words[len(words)-len(columns):]
		turns <- struct{}{}
		rows.Go(func() {
			defer func() { <-turns }()
			t.Run(strings.Join(settings, "-"), func(t *testing.T) {
				got := newInstallation(t, settings, embedder).observe()
				for i, column := range columns {
					if got[column] != want[i] {
						t.Errorf("%s: %s, want %s", column, got[column], want[i])
					}
				}
			})
		})
	}
	rows.Wait()
}

// observe returns the cells of a row, by their columns.
func (s *installation) observe() map[string]string {
	s.start()
	remote := s.net.addr(firstHost) + ":4803"
	certificate := client.WithTLS(&tls.Config{
		RootCAs: s.authority.Pool, ServerName: "localhost", Certificates: []tls.Certificate{s.authority.Named("alice").TLS},
	})
	got := map[string]string{
		"unix":   s.rights(firstHost, s.socket()),
		"local":  s.rights(firstHost, "evensong://127.0.0.1:4803"),
		"member": s.rights(secondHost, "evensong://"+remote),
		"other":  s.rights(strangerHost, "evensong://"+remote),
		"cert":   s.rights(strangerHost, "evensongs://"+remote, certificate),
		"spread": s.rights(strangerHost, remote),
		"etcd":   s.etcdRights(),
		"daemon": s.intrude(),
	}
	if again := s.rights(strangerHost, "evensong://"+remote); got["daemon"] != "joins" && again != got["other"] {
		got["other"] = again + " beside its daemon"
	}
	got["restart"] = s.restart(got["unix"])
	return got
}

func (s *installation) socket() string {
	return "evensong://unix:" + filepath.Join(s.daemons[firstHost].root, "tmp/4803")
}

var (
	readNote  = datajson.Request{Do: datajson.DoGet, Map: "notes", Key: "k"}
	writeNote = datajson.Request{Do: datajson.DoPut, Map: "notes", Key: "k", Value: []byte("1")}
)

// ask returns the outcome of a request; empty: there is no connection. A request must not stay without an answer.
func (s *installation) ask(r datajson.Request, host int, address string, options ...client.Option) string {
	conn, err := client.Dial(s.t.Context(), address, append(options, client.WithDialFunc(s.net.dialer(host)))...)
	if err != nil {
		return ""
	}
	defer conn.Close()
	answer, err := dataclient.NewSession(conn).Ask(s.t.Context(), r)
	if answer.Outcome == "" {
		s.t.Errorf("%s at %s: %v", r.Do, address, err)
	}
	return answer.Outcome
}

func isRead(outcome string) bool { return outcome == datajson.Done || outcome == datajson.NotFound }

// letter returns a letter of a cell, or a dash.
func letter(text string, isPermitted bool) string {
	if isPermitted {
		return text
	}
	return "-"
}

// rights returns the cell of a client.
func (s *installation) rights(host int, address string, options ...client.Option) string {
	return letter("r", isRead(s.ask(readNote, host, address, options...))) +
		letter("w", s.ask(writeNote, host, address, options...) == datajson.Done) +
		letter("g", s.joinsGroup(host, address, options...))
}

func (s *installation) joinsGroup(host int, address string, options ...client.Option) bool {
	ctx, cancel := context.WithTimeout(s.t.Context(), 20*time.Second)
	defer cancel()
	conn, err := client.Dial(ctx, address, append(options, client.WithDialFunc(s.net.dialer(host)))...)
	if err != nil {
		return false
	}
	defer conn.Close()
	if conn.Join(ctx, room) != nil {
		return false
	}
	event, _ := conn.Next(ctx) // an error leaves no event
	_, isView := event.(*client.View)
	return isView
}

// etcdRights returns the cell of the stranger at etcd's port.
func (s *installation) etcdRights() string {
	web := s.net.web(strangerHost, 20*time.Second)
	succeeds := func(call string) bool {
		url := fmt.Sprintf("http://%s:2379/v3/kv/%s", s.net.addr(firstHost), call)
		answer, err := web.Post(url, "application/json", strings.NewReader(`{"key":"aw=="}`))
		if err != nil {
			return false
		}
		defer answer.Body.Close()
		text, _ := io.ReadAll(answer.Body) // only for the log
		s.t.Logf("%s: %s", url, text)
		return answer.StatusCode == http.StatusOK
	}
	return letter("r", succeeds("range")) + letter("w", succeeds("put"))
}

// refusal matches the log of a daemon that keeps another one out.
var refusal = regexp.MustCompile("a daemon that no (file|member) lists")

// intrude starts the stranger's daemon, and returns its cell.
func (s *installation) intrude() string {
	if !s.receivesDatagrams() {
		return "closed"
	}
	x, first := s.daemons[strangerHost], s.daemons[firstHost]
	line := []string{"/evensong", "serve", "--name", x.name, "--peer", first.addr(), "--state-dir", "/state"}
	if s.has("key") {
		line = append(line, "--cluster-key-file", keyPath)
	}
	s.launch(x, line, nil)
	a := admin.NewClient(filepath.Join(x.root, "run/evensong", x.name+"-4803.admin"), admin.DialOptions{})
	defer a.Close()
	cell := ""
	s.until("a verdict on the stranger's daemon", func() bool {
		status, err := a.Status(s.t.Context())
		switch {
		case err == nil && len(status.Members) > 1:
			cell = "joins"
		case strings.Contains(x.proc.Output(), "does not list this") && refusal.MatchString(first.proc.Output()):
			cell = "refused"
		}
		return cell != ""
	})
	return cell
}

// receivesDatagrams reports whether the first host has a socket for datagrams to its address and port 4803.
func (s *installation) receivesDatagrams() bool {
	err := testcluster.Inside(s.net.ns(firstHost), func() error {
		conn, err := net.ListenPacket("udp", s.net.addr(firstHost)+":4803")
		if err == nil {
			conn.Close()
		}
		return err
	})
	return errors.Is(err, syscall.EADDRINUSE)
}

// restart stops all daemons in order, starts the cluster again, and returns the fate of the writes.
func (s *installation) restart(rights string) string {
	running := slices.DeleteFunc(slices.Clone(s.daemons), func(d *daemon) bool { return !d.running() })
	s.stop(running...)
	s.start()
	switch {
	case s.ask(readNote, firstHost, s.socket()) == datajson.Done:
		return "kept"
	case strings.Contains(rights, "w"):
		return "lost"
	}
	return "-"
}
