// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"evensong/internal/admin"
	"evensong/internal/admin/api"
	"evensong/internal/shared/textfile"
)

// Times of the menu. It renews its partition well within the lease, so the partition ends soon after the menu.
const (
	DefaultInterval = 10 * time.Second
	renewEvery      = 25 * time.Second
)

// MenuOptions are the options of the menu.
type MenuOptions struct {
	Interval time.Duration // between two reports of status; zero means DefaultInterval
	Prompt   bool          // for a user at a terminal: show the menu after each command, and ask questions
}

// Menu is the monitor as its users know it: items 0 to 9, r and q, one line per choice or answer. It ends with 9, q or
// the end of the input. Lines count at once, whether a user types them or a pipe sends all of them together.
func Menu(ctx context.Context, r Reach, o MenuOptions, in io.Reader, w io.Writer) error {
	if o.Interval <= 0 {
		o.Interval = DefaultInterval
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	m := &menu{
		ctx: ctx, reach: r, o: o, w: w, lines: make(chan string), watcher: NewWatcher(r),
		components: map[string]int{}, flow: map[string]api.Settings{},
	}
	go func() {
		defer close(m.lines)
		s := bufio.NewScanner(textfile.NewReader(in))
		for s.Scan() {
			select {
			case m.lines <- s.Text():
			case <-ctx.Done():
				return
			}
		}
	}()
	m.look = time.NewTicker(o.Interval)
	defer m.look.Stop()
	m.renew = time.NewTicker(renewEvery)
	defer m.renew.Stop()
	m.help()
	for {
		line, ok := m.ask("monitor> ")
		if !ok || !m.choose(strings.TrimSpace(line)) {
			break
		}
	}
	if m.sent != nil {
		m.say("The partition in force ends within %v.", api.DefaultLease)
	}
	return nil
}

// menu is the state of one run. It belongs to one goroutine; another only reads lines.
type menu struct {
	ctx     context.Context
	reach   Reach
	o       MenuOptions
	w       io.Writer
	lines   chan string
	watcher *Watcher
	look    *time.Ticker
	renew   *time.Ticker

	all        bool           // status of all daemons
	watched    []string       // status of these
	components map[string]int // of the partition as defined
	sent       map[string]int // in force, renewed; nil: none
	window     *int           // of the flow control as defined
	flow       map[string]api.Settings
}

func (m *menu) say(format string, a ...any) { fmt.Fprintf(m.w, format+"\n", a...) }

func (m *menu) help() {
	m.say(`Evensong monitor
  0  status of daemons, again and again
  1  define a partition         2  send it      3  show it     4  cancel it
  5  define flow control        6  send it      7  show it
  8  terminate daemons
  r  reload the configuration of all daemons
  9  end (also q)`)
}

// ask waits for a line. Meanwhile it repeats status and partition. It returns false at the end of the input.
func (m *menu) ask(question string) (string, bool) {
	if m.o.Prompt || question != "monitor> " {
		fmt.Fprint(m.w, question)
	}
	for {
		select {
		case line, ok := <-m.lines:
			if !m.o.Prompt && question != "monitor> " {
				fmt.Fprintln(m.w) // the user has not typed a line break
			}
			return line, ok
		case <-m.look.C:
			if m.all || len(m.watched) > 0 {
				m.status()
			}
		case <-m.renew.C:
			if m.sent != nil {
				m.cut(m.sent, false)
			}
		case <-m.ctx.Done():
			return "", false
		}
	}
}

// choose performs a line of the menu, and reports whether to continue.
func (m *menu) choose(line string) bool {
	switch line {
	case "0":
		m.chooseStatus()
	case "1":
		m.definePartition()
	case "2":
		m.sent = maps.Clone(m.components)
		m.renew.Reset(renewEvery)
		m.cut(m.sent, true)
	case "3":
		m.showPartition()
	case "4":
		m.components, m.sent = map[string]int{}, nil
		m.report(func(c context.Context, d Target) (string, error) { return textOf(d.Client.Heal(c)) }, nil)
	case "5":
		m.defineFlow()
	case "6":
		m.sendFlow()
	case "7":
		m.showFlow()
	case "8":
		m.terminate()
	case "r", "R":
		m.report(func(c context.Context, d Target) (string, error) {
			x, err := d.Client.Reload(c)
			return reloadText(&x), err
		}, nil)
		m.components = map[string]int{}
		m.sent = nil
		m.window = nil
		m.flow = map[string]api.Settings{}
		m.all, m.watched = false, nil
	case "9", "q", "Q":
		return false
	case "":
		if m.o.Prompt {
			m.help()
		}
	default:
		m.say("Unknown choice %q. Type 0 to 9, r or q.", line)
	}
	return true
}

// targets returns the daemons within reach, with their names.
func (m *menu) targets() []Target {
	ts, err := m.reach.Targets(m.ctx)
	if err != nil {
		m.say("%v", err)
		return nil
	}
	for i := range ts {
		if ts[i].Name != "" {
			continue
		}
		s, err := request(m.ctx, m.reach.timeout(), ts[i].Client.Status)
		ts[i].Client.NoteSilence(err)
		ts[i].Name = s.Name
	}
	return ts
}

// names returns the daemons within reach, and the daemons that these know.
func (m *menu) names() []string {
	var out []string
	for _, t := range m.targets() {
		x, err := request(m.ctx, m.reach.timeout(), t.Client.Members)
		if err != nil {
			continue
		}
		for _, d := range slices.Concat(x.Members, x.Missing) {
			out = append(out, d.Name)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// report calls f for each daemon, or only for those in only, and prints the results.
func (m *menu) report(f func(context.Context, Target) (string, error), only []string) {
	for _, t := range m.targets() {
		if only != nil && !slices.Contains(only, t.Name) {
			continue
		}
		x := at(m.ctx, m.reach, t, func(c context.Context, _ *admin.Client) (string, error) { return f(c, t) })
		m.say("%s: %s", x.Daemon, x.Text)
	}
}

// chooseDaemons reads names, one per line, until an empty line or the end. Names add to the selection, all and none
// replace it.
func (m *menu) chooseDaemons(all bool, chosen []string) (bool, []string) {
	known := m.names()
	if len(known) == 0 {
		m.say("No daemon answers. Start a daemon, or type an empty line to go back.")
	} else {
		m.say("Daemons are %s. Type names, one per line, or all, or none. An empty line ends the list.", strings.Join(known, ", "))
	}
	for {
		line, ok := m.ask("daemon: ")
		line = strings.TrimSpace(line)
		switch {
		case !ok || line == "":
			return all, chosen
		case line == "all":
			return true, nil
		case line == "none":
			return false, nil
		case !slices.Contains(known, line):
			m.say("Unknown daemon %q.", line)
		case !slices.Contains(chosen, line):
			chosen = append(chosen, line)
		}
	}
}

func (m *menu) chooseStatus() {
	m.all, m.watched = m.chooseDaemons(m.all, m.watched)
	if m.all || len(m.watched) > 0 {
		m.status()
		m.look.Reset(m.o.Interval)
	}
}

// status prints every field of the selected daemons.
func (m *menu) status() {
	ts := m.targets()
	if !m.all {
		ts = slices.DeleteFunc(ts, func(t Target) bool { return !slices.Contains(m.watched, t.Name) })
	}
	if err := (Output{Long: true}).reports(m.w, m.watcher.Ask(m.ctx, ts), true); err != nil {
		m.say("%v", err)
	}
}

// definePartition asks for the component of each daemon.
func (m *menu) definePartition() {
	for _, name := range m.names() {
		n, ok := m.number(fmt.Sprintf("component of %s [%d]: ", name, m.components[name]), 0, 1<<30)
		if !ok {
			return
		}
		if n != nil {
			m.components[name] = *n
		}
	}
	m.showPartition()
}

// number reads a number from low to high; nil for an empty line. It returns false at the end of the input.
func (m *menu) number(question string, low, high int) (*int, bool) {
	for {
		line, ok := m.ask(question)
		if !ok {
			return nil, false
		}
		if line = strings.TrimSpace(line); line == "" {
			return nil, true
		}
		n, err := strconv.Atoi(line)
		if err == nil && n >= low && n <= high {
			return &n, true
		}
		m.say("Type a number from %d to %d, or an empty line to keep the value.", low, high)
	}
}

func (m *menu) showPartition() {
	if len(m.components) == 0 {
		m.say("No partition is defined: all daemons are in component 0.")
		return
	}
	for _, name := range slices.Sorted(maps.Keys(m.components)) {
		m.say("%s: component %d", name, m.components[name])
	}
}

// cut sends a partition. With told, it also prints successes.
func (m *menu) cut(components map[string]int, told bool) {
	if len(components) == 0 {
		m.say("No partition is defined. Type 1 to define one.")
		m.sent = nil
		return
	}
	cut := func(c context.Context, d *admin.Client) (string, error) {
		return textOf(d.Partition(c, api.Partition{Components: components}))
	}
	done, ts := 0, m.targets()
	if told {
		if _, err := m.reach.canCut(m.ctx, ts, components, cut); err != nil {
			m.say("%v", err)
			m.sent = nil
			return
		}
	}
	for _, t := range ts {
		x := at(m.ctx, m.reach, t, cut)
		if x.err == nil {
			done++
		}
		if told || x.err != nil {
			m.say("%s: %s", x.Daemon, x.Text)
		}
	}
	if done == 0 {
		m.sent = nil // nothing to renew
	}
}

// defineFlow reads the windows: the common one, and one for each daemon.
func (m *menu) defineFlow() {
	const high = 999_999
	n, ok := m.number("window of all daemons: ", 1, high)
	if !ok {
		return
	}
	if n != nil {
		m.window = n
	}
	for _, t := range m.targets() {
		s, err := request(m.ctx, m.reach.timeout(), t.Client.Status)
		if err != nil {
			m.say("%s: %v", cmp.Or(t.Name, t.Client.Address()), err)
			continue
		}
		f := m.flow[s.Name]
		if n, ok = m.number("personal window of "+s.Name+": ", 1, high); !ok {
			return
		} else if n != nil {
			f.PersonalWindow = n
		}
		if s.Protocol == "accelerated" {
			if n, ok = m.number("accelerated window of "+s.Name+": ", 1, high); !ok {
				return
			} else if n != nil {
				f.AcceleratedWindow = n
			}
		}
		if f.Windows() {
			m.flow[s.Name] = f
		}
	}
	m.showFlow()
}

func (m *menu) showFlow() {
	if m.window == nil && len(m.flow) == 0 {
		m.say("No flow control is defined: all windows stay unchanged.")
	}
	if m.window != nil {
		m.say("window of all daemons: %d", *m.window)
	}
	for _, name := range slices.Sorted(maps.Keys(m.flow)) {
		f := m.flow[name]
		m.say("%s: personal window %s, accelerated window %s", name, kept(f.PersonalWindow), kept(f.AcceleratedWindow))
	}
}

func kept(n *int) string {
	if n == nil {
		return "unchanged"
	}
	return strconv.Itoa(*n)
}

func (m *menu) sendFlow() {
	if m.window == nil && len(m.flow) == 0 {
		m.say("No flow control is defined. Type 5 to define it.")
		return
	}
	m.report(func(c context.Context, t Target) (string, error) {
		s := m.flow[t.Name]
		s.Window = m.window
		if !s.Windows() {
			return "left as it is", nil
		}
		now, err := t.Client.Set(c, s)
		return settingsText(&now), err
	}, nil)
}

func (m *menu) terminate() {
	all, chosen := m.chooseDaemons(false, nil)
	if !all && len(chosen) == 0 {
		m.say("Nothing is terminated.")
		return
	}
	if all {
		chosen = nil
	}
	m.report(func(c context.Context, t Target) (string, error) { return textOf(t.Client.Terminate(c)) }, chosen)
}
