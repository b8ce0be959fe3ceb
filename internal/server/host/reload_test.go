// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/cli/monitor"
	"evensong/internal/proto/node"
	"evensong/internal/server/config"
	"evensong/internal/server/host"
	"evensong/internal/server/setup"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testtext"
	"evensong/internal/testing/testwait"
)

// filed is a daemon that was started from a file.
type filed struct {
	*served
	path string
}

// startFiled starts daemon name of a file, in which parts of the shell take part in reloads.
func startFiled(t *testing.T, name, text string, parts ...setup.Reloadable) *filed {
	t.Helper()
	return startChanged(t, name, text, nil, nil, parts...)
}

// startChanged is startFiled with changes of the host's configuration, and a wrapper around the daemon's machine, if
// they are not nil.
func startChanged(t *testing.T, name, text string, change func(*setup.Config), wrap func(*node.Machine) host.Machine, parts ...setup.Reloadable) *filed {
	t.Helper()
	f := &filed{served: newServed(t), path: filepath.Join(t.TempDir(), "spread.conf")}
	f.write(text)
	read := func(ctx context.Context) (config.Config, error) {
		c, err := config.Read(f.path, nil, func(string) (string, bool) { return "", false }, os.Hostname)
		if err != nil {
			return c, err
		}
		c.Local.UnixSockets, c.Local.Listen = []string{f.unix}, []string{"127.0.0.1:0"}
		return config.Resolve(ctx, c, net.DefaultResolver)
	}
	c, err := read(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	level := new(slog.LevelVar)
	cfg, build, err := setup.Assemble(&c, c.Index(name), slog.New(slog.NewTextHandler(f.log, &slog.HandlerOptions{Level: level})))
	if err != nil {
		t.Fatal(err)
	}
	cfg.Reread, cfg.Admin.Level, cfg.Admin.Socket = read, level, f.socket
	cfg.Reloadables = parts
	cfg.Slack = testwait.Slack
	if change != nil {
		change(&cfg)
	}
	f.host, err = setup.Start(cfg, func(b host.Boot) (host.Machine, error) {
		m, err := build(b)
		if err == nil && wrap != nil {
			m = wrap(m.(*node.Machine))
		}
		return m, err
	})
	if err != nil {
		t.Fatal(err)
	}
	f.tcp = f.host.ListenAddrs()[0].String()
	t.Cleanup(func() {
		f.operator.Close()
		f.host.Close()
	})
	return f
}

func (f *filed) write(text string) { testtext.WriteFile(f.t, f.path, text) }

// look reads something of the machine.
func (f *filed) look(read func(m *node.Machine)) {
	f.t.Helper()
	if err := f.host.Read(f.t.Context(), func(m *node.Machine, _ time.Duration) { read(m) }); err != nil {
		f.t.Fatal(err)
	}
}

func (f *filed) windows() (w [3]int) {
	f.look(func(m *node.Machine) { w[0], w[1], w[2] = m.Windows() })
	return w
}

// members are the names in the present configuration.
func (f *filed) members() string {
	members, err := f.host.Members(f.t.Context())
	if err != nil {
		f.t.Fatal(err)
	}
	return strings.Join(host.Names(members), " ")
}

func (f *filed) until(members string) {
	f.t.Helper()
	testwait.Until(f.t, func() bool { return f.members() == members }, "members ", members, "\n", f.log)
}

// installs returns how many configurations these daemons have installed.
func installs(daemons ...*filed) (n uint64) {
	for _, f := range daemons {
		f.look(func(m *node.Machine) { n += m.Stats().Order.Installs })
	}
	return n
}

// startRing starts daemons of one file, and waits until they form a ring in the given order.
func startRing(t *testing.T, text string, names ...string) (daemons []*filed) {
	t.Helper()
	for _, name := range names {
		daemons = append(daemons, startFiled(t, name, text))
	}
	for _, f := range daemons {
		f.until(strings.Join(names, " "))
	}
	return daemons
}

// segment is a segment with one daemon.
func segment(name string, a netip.AddrPort) string {
	_, port, _ := strings.Cut(a.String(), ":")
	return "Spread_Segment unicast:" + port + " { " + name + " 127.0.0.1 }\n"
}

// Reload reads the file again. A valid file takes effect. An invalid file changes nothing and stops no client, and an
// unchanged file does nothing.
func TestReload(t *testing.T) {
	addr, other := testport.Addr(t), testport.Addr(t)
	me := segment("a", addr)
	f := startFiled(t, "a", me+"Window = 100\nPersonalWindow = 50\n")
	before := installs(f)
	for _, x := range []struct {
		what, file       string
		changed, restart []string // parts of the sentences; nil: none
		refused          []string // parts of the error
		windows          [3]int
	}{
		{what: "the same", file: me + "Window = 100\nPersonalWindow = 50\n", windows: [3]int{100, 50, 20}},
		{what: "the same, otherwise written", file: "# a comment\n" + me + "PersonalWindow=50 Window=100", windows: [3]int{100, 50, 20}},
		{what: "windows", file: me + "Window = 200\nPersonalWindow = 50\n", changed: []string{"Window: 200 instead of 100 (" + f.path + ":2)"}, windows: [3]int{200, 50, 20}},
		{what: "a mistake", file: me + "Window = 300\nPersonalWindow = \n", refused: []string{f.path + ":3"}, windows: [3]int{200, 50, 20}},
		{what: "two mistakes", file: me + "Window = x\nPersonalWindow = y\n", refused: []string{f.path + ":2", f.path + ":3"}, windows: [3]int{200, 50, 20}},
		{what: "windows that do not fit", file: me + "Window = 20\nPersonalWindow = 50\n", refused: []string{"PersonalWindow"}, windows: [3]int{200, 50, 20}},
		{what: "without me", file: segment("b", other) + "Window = 300\n", refused: []string{"does not list this daemon, a"}, windows: [3]int{200, 50, 20}},
		{what: "me elsewhere", file: segment("a", other) + "Window = 300\n", refused: []string{"but the daemon uses", addr.String(), other.String()}, windows: [3]int{200, 50, 20}},
		{what: "an empty file", file: "", refused: []string{f.path}, windows: [3]int{200, 50, 20}},
		{what: "a daemon more, in front", file: segment("b", other) + me + "Window = 200\nPersonalWindow = 50\n", changed: []string{"daemon b is new, at " + other.String()},
			restart: []string{"position in the ring: 2nd instead of 1st"}, windows: [3]int{200, 50, 20}},
		{what: "at a start only", file: segment("b", other) + me + "Window = 200\nPersonalWindow = 50\nEventLogFile = x\nDaemonUser = y\n",
			restart: []string{"DaemonUser: y instead of default", "EventLogFile: x instead of default", "position"}, windows: [3]int{200, 50, 20}},
		{what: "back again", file: me + "PersonalWindow = 50\nTokenTimeout = 400\n", changed: []string{"TokenTimeout: 400ms", "Window: default instead of 200", "daemon b is removed"}, windows: [3]int{160, 50, 20}},
		{what: "log and limits", file: me + "PersonalWindow = 50\nTokenTimeout = 400\nEventPriority = WARNING\nMaxSessionMessages = 7\n",
			changed: []string{"MaxSessionMessages: 7", "EventPriority: WARNING"}, windows: [3]int{160, 50, 20}},
	} {
		f.write(x.file)
		r, err := f.host.Reload(t.Context())
		if (err != nil) != (x.refused != nil) || err != nil && !errors.Is(err, setup.ErrReload) {
			t.Errorf("%s: error %v", x.what, err)
		}
		for _, part := range x.refused {
			if err != nil && !strings.Contains(err.Error(), part) {
				t.Errorf("%s: error without %q: %v", x.what, part, err)
			}
		}
		for _, y := range []struct{ got, want []string }{{r.Changed, x.changed}, {r.Restart, x.restart}} {
			ok := len(y.got) == len(y.want)
			for i := range y.want {
				ok = ok && strings.Contains(y.got[i], y.want[i])
			}
			if !ok {
				t.Errorf("%s: report %q, want %q", x.what, y.got, y.want)
			}
		}
		if got := f.windows(); got != x.windows {
			t.Errorf("%s: windows %v, want %v", x.what, got, x.windows)
		}
	}
	if n := installs(f) - before; n != 0 {
		t.Errorf("%d configurations were installed by reloads", n)
	}
	if n := strings.Count(f.log.String(), `level=ERROR msg="configuration not reloaded`); n != 6 {
		t.Errorf("%d refusals in the log\n%s", n, f.log)
	}
	os.Remove(f.path)
	if _, err := f.host.Reload(t.Context()); !errors.Is(err, setup.ErrReload) {
		t.Errorf("without a file: %v", err)
	}
	f.host.Close()
	if _, err := f.host.Reload(t.Context()); err == nil {
		t.Error("a host that has ended reloads")
	}
}

// A daemon is added and another one removed by files alone, while those that stay stay together.
func TestReloadAddsAndRemoves(t *testing.T) {
	t.Parallel()
	a, b, c := testport.Addr(t), testport.Addr(t), testport.Addr(t)
	timers := "TokenTimeout = 5000\n" // a ring that is lost because the machine is busy would be a configuration more
	two := segment("a", a) + segment("b", b) + timers
	three := segment("a", a) + segment("c", c) + segment("b", b) + timers
	da, db := startFiled(t, "a", two), startFiled(t, "b", two)
	da.until("a b")
	db.until("a b")
	reload := func(f *filed, text string) {
		t.Helper()
		f.write(text)
		if _, err := f.host.Reload(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	dc := startFiled(t, "c", three)
	dc.until("c")
	before := installs(db)
	reload(da, three)
	db.until("a b c") // b keeps its rank; c, which has the same one, follows it by name
	reload(db, three)
	dc.until("a b c")
	if n := installs(db) - before; n != 1 {
		t.Errorf("adding a daemon took %d configurations", n)
	}
	reload(db, two)
	reload(da, two)
	db.until("a b")
	da.until("a b")
	dc.until("c")
	if n := installs(db) - before; n != 2 {
		t.Errorf("removing a daemon took %d configurations\n%s", n-1, db.log)
	}
	da.awaitLog("excluding a daemon that no file lists")
	dc.awaitLog("does not list this daemon")
	db.awaitLog("difference")
	db.awaitLog("configuration file matches again")
}

// A reload through the admin plane returns its changes, or all errors. The rights and the view of operators follow the
// new file. Parts of the shell can refuse the reload, and are asked only if it concerns them.
func TestReloadByOperator(t *testing.T) {
	addr, other := testport.Addr(t), testport.Addr(t)
	me := segment("a", addr)
	var prepared, applied, discarded int
	f := startFiled(t, "a", me, setup.Reloadable{Keys: []string{"EventTimeStamp"}, Prepare: func(c *config.Config) (apply, discard func(), err error) {
		prepared++
		if c.Log.TimeFormat == "bad" {
			return nil, nil, errors.New("no such time")
		}
		return func() { applied++ }, func() { discarded++ }, nil
	}}, setup.Reloadable{Keys: []string{"EventTimeStamp"}, Prepare: func(c *config.Config) (apply, discard func(), err error) {
		if c.Log.TimeFormat == "late" {
			return nil, nil, errors.New("too late")
		}
		return nil, nil, nil
	}})
	reload := func(text string) (api.Reloaded, error) {
		f.write(text)
		return f.operator.Reload(t.Context())
	}
	missing := func() int {
		m, err := f.operator.Members(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return len(m.Missing)
	}
	if r, err := reload(me + "# the same"); err != nil || len(r.Changed)+len(r.Ignored) != 0 || prepared != 0 {
		t.Errorf("the same: %+v, %v, asked %d times", r, err, prepared)
	}
	if _, err := reload(me + "Window = 1x"); err == nil || !strings.Contains(err.Error(), ":2:") {
		t.Errorf("a mistake: %v", err)
	}
	if n := missing(); n != 0 {
		t.Errorf("%d daemons are missing", n)
	}
	r, err := reload(me + segment("b", other) + "EventTimeStamp = \"%Y\"\nDangerousMonitor = true\nEventPriority = ERROR\nnonsense\n")
	if err == nil {
		t.Errorf("an unknown word: %+v", r)
	}
	r, err = reload(me + segment("b", other) + "EventTimeStamp = \"%Y\"\nDangerousMonitor = true\nEventPriority = ERROR\n")
	if err != nil || len(r.Changed) != 4 || len(r.Ignored) != 0 || prepared != 1 || applied != 1 {
		t.Errorf("much: %+v, %v, asked %d times, applied %d times", r, err, prepared, applied)
	}
	st, err := f.operator.Status(t.Context())
	if err != nil || !st.DangerousMonitor || st.LogLevel != "error" || missing() != 1 {
		t.Errorf("dangerous %v, level %s, %d missing, %v", st.DangerousMonitor, st.LogLevel, missing(), err)
	}
	if _, err := reload(me + "EventTimeStamp = bad\nWindow = 77\n"); err == nil || !strings.Contains(err.Error(), "no such time") || applied != 1 {
		t.Errorf("refused by a part: %v, applied %d times", err, applied)
	}
	if discarded != 0 {
		t.Errorf("%d parts gave up what was in force, or what was refused", discarded)
	}
	if _, err := reload(me + "EventTimeStamp = late\nWindow = 77\n"); err == nil || !strings.Contains(err.Error(), "too late") || applied != 1 || discarded != 1 {
		t.Errorf("refused by a later part: %v, applied %d times, given up %d times", err, applied, discarded)
	}
	if w := f.windows(); w[0] != 160 || missing() != 1 {
		t.Errorf("windows %v, %d missing after a refusal", w, missing())
	}
}

// Access files are read again by every reload. That changes nothing else: windows that an operator has set stay.
func TestReloadOfAccessFilesKeepsWindows(t *testing.T) {
	networks := file(t, "local\n")
	addr := testport.Addr(t)
	f := startFiled(t, "a", segment("a", addr)+"AllowedAuthMethods = IP\nAccessIPFile = \""+networks+"\"\n")
	f.look(func(m *node.Machine) {
		if err := m.SetWindows(time.Second, 200, 50, 0); err != nil {
			t.Error(err)
		}
	})
	for range 2 {
		if r, err := f.host.Reload(t.Context()); err != nil || len(r.Changed) > 0 {
			t.Fatalf("%+v, %v", r, err)
		}
		if w := f.windows(); w != [3]int{200, 50, 20} {
			t.Errorf("windows %v after a reload that changes nothing", w)
		}
	}
	testtext.WriteFile(t, networks, "local\n10.0.0.1\n")
	if r, err := f.host.Reload(t.Context()); err != nil || len(r.Changed) != 1 || r.Changed[0] != "AccessIPFile: entries of "+networks {
		t.Errorf("other networks: %+v, %v", r, err)
	}
	if w := f.windows(); w != [3]int{200, 50, 20} {
		t.Errorf("windows %v after a reload of other networks", w)
	}
	if r, err := f.host.Reload(t.Context()); err != nil || len(r.Changed) > 0 {
		t.Errorf("the same networks: %+v, %v", r, err)
	}
}

// TestReloadPrimaryRule: the rule takes effect with the reload. A list with too many changes is refused, with the
// remedy.
func TestReloadPrimaryRule(t *testing.T) {
	base := fmt.Sprintf("Spread_Segment unicast:%d { a 127.0.0.1 }\n", testport.Addr(t).Port())
	f := startFiled(t, "a", base)
	f.until("a")
	status := func() string {
		var p string
		f.look(func(m *node.Machine) { p = m.Status(0).Primary.String() })
		return p
	}
	for _, x := range []struct{ text, want string }{{base + "PrimaryRule = majority\n", "yes"}, {base, "unclaimed"}, {base + "PrimaryRule = majority\n", "yes"}} {
		f.write(x.text)
		if r, err := f.host.Reload(t.Context()); err != nil || len(r.Changed) != 1 || !strings.HasPrefix(r.Changed[0], "PrimaryRule: ") {
			t.Fatalf("%+v, %v", r, err)
		}
		testwait.Until(t, func() bool { return status() == x.want }, "primary ", x.want)
	}
	f.write("PrimaryRule = majority\n" + strings.Replace(base, "}", "b 127.0.0.2 c 127.0.0.3 }", 1))
	if _, err := f.host.Reload(t.Context()); !errors.Is(err, setup.ErrReload) || !strings.Contains(err.Error(), "one daemon at a time") {
		t.Errorf("two daemons more: %v", err)
	}
	if got := status(); got != "yes" {
		t.Errorf("after a refusal primary is %s", got)
	}
}

// A setting that waits for a restart is in the report of each reload, but the log and the command name it once.
func TestReloadNamesRestartOnce(t *testing.T) {
	me := segment("a", testport.Addr(t))
	f := startFiled(t, "a", me)
	for i, x := range []struct {
		file   string
		said   bool
		logged int
	}{{"DaemonUser = y", true, 1}, {"DaemonUser = y", false, 1}, {"DaemonUser = z", true, 2}, {"", false, 2},
		{"DaemonUser = z", true, 3}} {
		f.write(me + x.file)
		var out strings.Builder
		reach := monitor.Reach{Admin: []string{f.socket}}
		if err := monitor.Reload(t.Context(), reach, monitor.Output{}, &out); err != nil {
			t.Fatal(err)
		}
		logged := strings.Count(f.log.String(), "restart the daemon to apply")
		if strings.Contains(out.String(), "only after a restart") != x.said || logged != x.logged {
			t.Errorf("reload %d: %q, %d warnings", i, out.String(), logged)
		}
	}
}

func TestReloadWarnsOfSharedAdvertise(t *testing.T) {
	file := segment("a", testport.Addr(t)) + segment("b", testport.Addr(t)) + "Transport = tcp\n"
	f := startFiled(t, "a", file)
	f.write(file + "Advertise = 127.0.0.1:7000\n")
	r, err := f.host.Reload(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, got := range []string{fmt.Sprint(r.Changed), f.log.String()} {
		if !strings.Contains(got, "give each daemon its own --advertise") {
			t.Errorf("no warning in %s", got)
		}
	}
}
