// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"time"

	"evensong/internal/admin"
	"evensong/internal/cli"
	"evensong/internal/cli/monitor"
	"evensong/internal/server/config"
	"evensong/internal/shared/termsafe"
)

// spmonitorUsage is the help of the program under the name spmonitor.
const spmonitorUsage = `usage: spmonitor [-p port] [-n name] [-t seconds] [-c file]
  -p port     ignored: daemons answer over their admin sockets
  -n name     ask the daemon NAME first, and through it the others
  -t seconds  interval of the status display (10)
  -c file     the configuration file, for the directory of the admin sockets
              (default: the file that a daemon would read)
Environment: ` + envAdmin + ` names daemons as -n does, which wins: names, paths of sockets, or HOST:PORT with the token in the
file ` + envAdminToken + `.
`

// runSpmonitor runs the program under the name spmonitor, with the flags of Spread's monitor and its menu. args does
// not contain the program's name. It returns the exit status.
func runSpmonitor(args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	var r monitor.Reach
	o := monitor.MenuOptions{}
	if help, err := parseSpmonitor(args, &r, &o); err != nil {
		fmt.Fprintf(stderr, "spmonitor: %v\n%s", err, spmonitorUsage)
		return cli.ExitUsage
	} else if help {
		io.WriteString(stdout, spmonitorUsage)
		return 0
	}
	adminFromEnv(&r, len(r.Admin) > 0, false)
	if r.Dir == "" { // like Spread's monitor, read the file that a daemon would read
		if c, err := config.Load(os.Getenv("EVENSONG_CONFIG")); err == nil {
			r.Dir = socketDir(&c)
		}
	}
	if err := runMenu(context.Background(), r, o, stdin, termsafe.Writer(stdout)); err != nil {
		fmt.Fprintf(stderr, "spmonitor: %v\n", err)
		return exitCode(err)
	}
	return 0
}

// parseSpmonitor reads Spread's flags, which are single letters after one dash, each with its value in the next
// argument.
func parseSpmonitor(args []string, r *monitor.Reach, o *monitor.MenuOptions) (help bool, err error) {
	return scanFlags(args, nil, []string{"-p", "-n", "-t", "-c"}, func(flag, value string) error {
		switch flag {
		case "-p":
			if n, err := strconv.Atoi(value); err != nil || n < 0 || n > 65535 {
				return fmt.Errorf("-p %q: use a port from 0 to 65535", value)
			}
		case "-n":
			r.Admin = []string{value}
		case "-t":
			n, err := strconv.Atoi(value)
			if err != nil || n < 1 || n > 86400 {
				return fmt.Errorf("-t %q: use a number of seconds from 1 to 86400", value)
			}
			o.Interval = time.Duration(n) * time.Second
		case "-c":
			c, err := config.Load(value)
			if err != nil {
				return errors.Join(fmt.Errorf("-c %s", value), err)
			}
			r.Dir = socketDir(&c)
		}
		return nil
	})
}

// socketDir is the RuntimeDir of a file; empty for the default one if only that has sockets, because daemons that
// cannot write to RuntimeDir use it.
func socketDir(c *config.Config) string {
	dir := c.Local.RuntimeDir
	if dir != "" && len(admin.Sockets(dir)) == 0 && len(admin.Sockets(admin.Dir(""))) > 0 {
		return ""
	}
	return dir
}
