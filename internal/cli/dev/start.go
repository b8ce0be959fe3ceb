// SPDX-License-Identifier: Apache-2.0

package dev

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strconv"

	"evensong/internal/admin"
	"evensong/internal/server/config"
	"evensong/internal/server/host"
	"evensong/internal/server/setup"
)

// start starts three daemons. The system chooses the ports, so a second dev can run at the same time.
func start(o Options) (*cluster, error) {
	for try := 1; ; try++ { // a port that was free may be taken a moment later
		c, err := tryStart(o)
		if try == 5 || !errors.Is(err, host.ErrBind) {
			return c, err
		}
	}
}

func tryStart(o Options) (*cluster, error) {
	ports, err := setup.FreePorts(len(names))
	if err != nil {
		return nil, err
	}
	id := fmt.Sprintf("dev-%d-%d", os.Getpid(), ports[0])
	base := setup.Loopback(id, ports, func(i int) string { return names[i] })
	c := &cluster{wires: map[*wire]bool{}}
	if c.dir, err = os.MkdirTemp("", "evensong-dev-"); err != nil {
		return nil, fmt.Errorf("directory for the daemons: %w", err)
	}
	if c.page, err = newPage(c.dir, c.answering); err != nil {
		c.close()
		return nil, err
	}
	c.boot = func(i int, listen, unix []string, isFirst bool) (*setup.Daemon, error) {
		conf := base
		conf.Local.Listen, conf.Local.UnixSockets = listen, unix
		conf.Etcd.Listen = c.etcdListen(cmp.Or(o.EtcdPort, etcdPort), i)
		conf.Local.StateDir = filepath.Join(c.dir, names[i]) // so that the data survives a crash of all daemons
		if err := os.MkdirAll(conf.Local.StateDir, 0o700); err != nil {
			return nil, fmt.Errorf("start daemon %s: %w", names[i], err)
		}
		handler := slog.Handler(slog.DiscardHandler)
		if o.Log != nil {
			handler = &muted{o.Log.Handler(), &c.quiet}
		}
		hc, build, err := setup.Assemble(&conf, i, slog.New(handler))
		if err != nil {
			return nil, err
		}
		hc.Admin.UseDefaultSocket(&conf, i)
		if o.RuntimeDir != "" {
			hc.Admin.Socket = admin.SocketPath(o.RuntimeDir, names[i], base.Daemons[i].Addr.Port())
		}
		hc.NewCluster = isFirst
		// Users of dev may try every command.
		hc.Admin.Dangerous = true
		hc.Admin.Listen, hc.Admin.TokenFile = []string{"127.0.0.1:0"}, c.page.tokenFile // for the page and for cuts
		h, err := setup.Start(hc, build)
		if err != nil {
			return nil, fmt.Errorf("start daemon %s: %w", names[i], err)
		}
		return h, nil
	}
	for i := range names {
		listen, unix, err := listeners(o.Port, i)
		var h *setup.Daemon
		if err == nil {
			h, err = c.boot(i, listen, unix, true)
		}
		if err != nil {
			c.close()
			return nil, err
		}
		c.seats = append(c.seats, &seat{host: h, unix: unix, start: make(chan struct{}, 1)})
	}
	return c, nil
}

// listeners chooses the addresses of daemon i for clients: a TCP port and the socket of that name. port is that of the
// first daemon, and the others have the next ones. If a port is in use, the daemon takes a free one, unless the user
// has chosen it.
func listeners(port, i int) (listen, unix []string, err error) {
	asked := port != 0 && i == 0
	for _, want := range []int{cmp.Or(port, config.DefaultPort) + i, 0} {
		l, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(want)))
		switch {
		case err != nil && (asked || want == 0):
			return nil, nil, fmt.Errorf("%w: %w", host.ErrBind, err)
		case err != nil:
			continue
		}
		l.Close()
		listen, unix = []string{l.Addr().String()}, []string{}
		if runtime.GOOS == "windows" {
			break
		}
		path := "/tmp/" + strconv.Itoa(l.Addr().(*net.TCPAddr).Port)
		c, err := net.Dial("unix", path)
		if err != nil { // the host replaces a socket that no program serves
			unix = append(unix, path)
			break
		}
		c.Close()
		if asked {
			break
		}
	}
	return listen, unix, nil
}
