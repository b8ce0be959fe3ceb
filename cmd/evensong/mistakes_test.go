// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"io"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"evensong/internal/cli"
	"evensong/internal/cli/bench"
	"evensong/internal/sim"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testtext"
)

// TestMistyped: the errors about mistyped commands, flags and values. None needs a daemon.
func TestMistyped(t *testing.T) {
	for _, row := range []struct {
		args string
		want string // the first line after the program's name
	}{
		{"statsu", `there is no command "evensong statsu"; did you mean status?`},
		{"serv", `there is no command "evensong serv"; did you mean serve?`},
		{"server -n a", `there is no command "evensong server"; did you mean serve?`},
		{"server --name=a -c spread.conf", `there is no command "evensong server"; did you mean serve?`},
		{"send g x", `there is no command "evensong send"; did you mean pub?`},
		{"nothing -n a", `there is no command "evensong nothing"`},
		{"monitor partitoin a/b --lease 3s", `there is no command "evensong monitor partitoin"; did you mean partition?`},
		{"config mistakes.go", `there is no command "evensong config mistakes.go"; did you mean check mistakes.go?`},
		{"config spread.conf", `there is no command "evensong config spread.conf"`},
		{"bench membershp", `there is no command "evensong bench membershp"; did you mean membership?`},
		{"help statsu", `there is no command or topic "statsu"; did you mean status?`},
		{"help metrcs", `there is no command or topic "metrcs"; did you mean metrics?`},
		{"help metrics status", `"metrics" is a topic; use it without a command, as in "evensong help metrics"`},
		{"help monitor partitoin", `there is no command "evensong monitor partitoin"; did you mean partition?`},
		{"help status extra", `there is no command "evensong status extra"`},
		{"status --admn x", `"evensong status" has no flag --admn; did you mean --admin?`},
		{"status --admin-t x", `"evensong status" has no flag --admin-t; did you mean --admin-tls or --admin-token-file?`},
		{"status -admin x", `"evensong status" has no flag -a (in -admin); did you mean --admin?`},
		{"publish g x", `there is no command "evensong publish"; did you mean pub?`},
		{"subscribe g", `there is no command "evensong subscribe"; did you mean sub?`},
		{"status -x", `"evensong status" has no flag -x`},
		{"status --=x", `"evensong status" has no flag --=x; write flags as --NAME or --NAME=VALUE, and -- before arguments that begin with -`},
		{"serve --name a --key-file=k", `--key-file is a flag of etcd: use --tls-key`},
		{"config check --experimental-watch-progress-notify-interval 5s", `--experimental-watch-progress-notify-interval is a flag of etcd: use --etcd-progress-interval`},
		{"status --key-file=k", `"evensong status" has no flag --key-file`},
		{"serve --nam x", `"evensong serve" has no flag --nam; did you mean --name?`},
		{"status --timeout", `--timeout needs a value: --timeout DURATION`},
		{"status -o", `-o, --output needs a value: --output FORMAT`},
		{"status --timeout 5", `--timeout "5": use a duration with its unit, such as 5s or 5ms`},
		{"status --timeout soon", `--timeout "soon": use a duration with its unit, such as 300ms, 5s or 1m30s`},
		{"status --all=perhaps", `--all "perhaps": use true or false`},
		{"kv list --prefix=app/ cfg", `--prefix takes no value; write the map and the prefix as one argument, such as: --prefix cfg/app/`},
		{"kv delete --map=cfg", `--map takes no value; write the name as an argument: --map NAME`},
		{"lock --break=job", `--break takes no value; write the name as an argument: --break NAME`},
		{"kv put --ttl 1d m/k 1", `--ttl "1d": write days as hours, such as 24h for one day`},
		{"bench membership --size x", `--size "x": use a whole number`},
		{"bench membership --size 99999999999999999999", `--size "99999999999999999999": use a smaller number`},
		{"sim --seed -1", `--seed "-1": use a whole number that is not negative`},
		{"pub --rate x g", `--rate "x": use a number`},
		{"kv set accounts/ann 5", `there is no command "evensong kv set"; did you mean put?`},
		{"kv put /k/a 1", `"/k/a" has no map; write MAP/KEY without a slash in front, such as limits/eu`},
		{"kv get --all m/k", `"evensong kv get" has no flag --all`},
		{"kv ls", `there is no command "evensong kv ls"; did you mean list?`},
		{"kv add accounts/ann 5", `"accounts/ann" is the key of a map, and add changes a counter; use get, and then put --if-version`},
		{"status a", `"evensong status" takes no arguments, but got "a"; usage: evensong status [flags]; use --admin to choose a daemon`},
		{"members a", `"evensong members" takes no arguments, but got "a"; usage: evensong members [flags]; "evensong groups a" lists the members of a group; use --admin to choose a daemon`},
		{"version a", `"evensong version" takes no arguments, but got "a"; usage: evensong version [flags]`},
		{"config diff a", `"evensong config diff" needs 2 arguments, but got 1; usage: evensong config diff FILE FILE [flags]`},
		{"monitor partition a b", `"evensong monitor partition" takes 1 argument, but got 2; remove "b"; usage: evensong monitor partition COMPONENTS [flags]`},
		{"monitor partition --all", `"evensong monitor partition" needs 1 argument, but got 0; usage: evensong monitor partition COMPONENTS [flags]; a,b/c separates c from a and b, a/b/c separates all three`},
	} {
		code, stdout, stderr := evensong(strings.Fields(row.args)...)
		first, next, _ := strings.Cut(stderr, "\n")
		if code != cli.ExitUsage || stdout != "" || first != "evensong: "+row.want || !strings.HasPrefix(next, "Try \"evensong ") {
			t.Errorf("evensong %s: %d\n%swant %s", row.args, code, stderr, row.want)
		}
	}
	if code, out, stderr := evensong("help", "monitor", "partition"); code != 0 || !strings.Contains(out, "--lease") || stderr != "" {
		t.Errorf("help of a command: %d %s %s", code, out, stderr)
	}
}

// TestBadValues: values of the right type without a meaning. None needs a daemon.
func TestBadValues(t *testing.T) {
	for args, want := range map[string]string{
		"sub --count 0 g":                  "--count 0: use at least 1",
		"sub --timeout -3s g":              "--timeout -3s: use a positive duration, such as 10s",
		"status --interval -1s":            "--interval -1s: use a positive duration, such as 10s",
		"monitor partition a/b --lease 0s": "--lease 0s: use a positive duration, such as 1m",
		"dev --for 0s":                     "--for 0s: use a positive duration, such as 10s",
		"dev --port 0":                     "--port 0: use 1 to 65535",
		"dev --port 99999":                 "--port 99999: use 1 to 65535",
		"flood --senders 0":                "--senders 0: use at least 1",
		"flood --members 0":                "--members 0: use at least 1",
		"flood --send-only --receive-only": "--receive-only and --send-only cannot be combined; use only one of them",
		"bench --ring 3 -s x":              "--ring and --server cannot be combined; use only one of them",
		"bench --ring 0":                   "--ring 0: use at least 1",
		"bench --time 0":                   "--time 0s: use a positive duration, such as 2s",
		"bench --warm -1s":                 "--warm -1s: use 0 or more",
		"bench --bytes abc":                `-b, --bytes "abc": use whole numbers separated by commas, such as 100,1350`,
		"pub --rate 0 g x":                 "--rate 0: use a positive number",
		"pub --rate NaN g x":               "--rate NaN: use a positive number",
		"drain --deadline -1s":             "--deadline -1s: use 0 or more",
		"sim --jobs 0":                     "--jobs 0: use at least 1",
		"sim --profile foo":                "--profile foo: use " + profileNames(),
		"flood -s a -s b --senders 1":      "1 sender cannot cover 2 servers; use at least one sender for each server",
		"bench -s a -s b --senders 1":      "1 sender and 0 receivers cannot cover 2 servers; start at least one session for each server",
		"bench --senders 0":                "--senders 0: use at least 1",
		"flood --for 0":                    "--for 0s: use a positive duration, such as 8h",
	} {
		code, stdout, stderr := evensong(strings.Fields(args)...)
		if first, _, _ := strings.Cut(stderr, "\n"); code != cli.ExitUsage || stdout != "" || first != "evensong: "+want {
			t.Errorf("evensong %s: %d\n%swant %s", args, code, stderr, want)
		}
	}
}

func profileNames() string {
	var names []string
	for _, p := range sim.Profiles() {
		names = append(names, p.Name)
	}
	return strings.Join(names, ", ")
}

// TestNegative: no command takes a negative duration, or a number of things below zero.
func TestNegative(t *testing.T) {
	checked := 0
	for _, cmd := range withSubcommands(newRootCommand()) {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			value := "-1"
			switch a := f.Annotations[boundsKey]; {
			case f.Value.Type() == "duration":
				value = "-1ms"
			case f.Value.Type() != "int" || a != nil && a[0] == customBounds:
				return
			}
			if err := f.Value.Set(value); err != nil {
				t.Fatal(err)
			}
			if err := checkNumber(f); err == nil || !strings.HasPrefix(err.Error(), "--"+f.Name+" "+value+": use ") {
				t.Errorf("%s --%s %s: %v", cmd.CommandPath(), f.Name, value, err)
			}
			checked++
		})
	}
	if checked < 40 {
		t.Errorf("only %d flags", checked)
	}
}

// TestFloodLines: the first line does not count messages of the warm-up, with or without progress in between.
func TestFloodLines(t *testing.T) {
	start := time.Now()
	at := func(elapsed time.Duration, received uint64) (bench.Progress, time.Time) {
		return bench.Progress{Elapsed: elapsed, Received: received, Rate: 500}, start.Add(elapsed)
	}
	for warm, first := range map[time.Duration]uint64{-100 * time.Millisecond: 200, 50 * time.Millisecond: 350, 200 * time.Millisecond: 500} {
		l, text := floodLines{every: 200 * time.Millisecond, receivers: 2}, ""
		for elapsed, received := warm, first; elapsed <= 800*time.Millisecond; elapsed, received = elapsed+50*time.Millisecond, received+50 {
			text += l.line(at(elapsed, received))
		}
		want := ""
		for _, s := range []string{"0.2", "0.4", "0.6", "0.8"} {
			want += "     " + s + " s         500 messages/s for each receiver\n"
		}
		if text != want {
			t.Errorf("first told at %v:\n%swant\n%s", warm, text, want)
		}
	}
}

// TestDevPortTaken: the advice is below the reason.
func TestDevPortTaken(t *testing.T) {
	l := testport.Listen(t)
	t.Setenv(envRuntimeDir, testcluster.ShortDir(t))
	_, port, _ := net.SplitHostPort(l.Addr().String())
	code, _, stderr := evensong("dev", "--port", port, "--for", "1s")
	if code != cli.ExitBind || !strings.Contains(stderr, "in use\nchoose another port with --port; without --port") {
		t.Errorf("%d %s", code, stderr)
	}
}

// TestNoTextOfLibraries: no command answers too many arguments, or a value of the wrong type, with a text of a library.
func TestNoTextOfLibraries(t *testing.T) {
	testlong.Test(t, "many runs of the command")
	foreign := []string{"accepts ", "unknown command", "invalid argument", "strconv", "missing unit", "parse error"}
	check := func(args ...string) {
		_, _, stderr := evensong(args...)
		for _, text := range foreign {
			if strings.Contains(stderr, text) {
				t.Errorf("evensong %s: %s", strings.Join(args, " "), stderr)
			}
		}
	}
	for _, cmd := range withSubcommands(newRootCommand()) {
		path := strings.Fields(cmd.CommandPath())[1:]
		if cmd.Args != nil { // a command with any number of arguments has its own rules
			if err := cmd.Args(cmd, []string{"a", "b", "c"}); err != nil {
				check(append(path, "a", "b", "c")...)
			}
		}
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			switch f.Value.Type() {
			case "duration", "int", "uint64", "float64", "bool":
				check(append(path, "--"+f.Name+"=x")...)
			}
		})
	}
}

// TestRuntimeDirTold: the help of the daemon and the table of settings agree about the runtime directory, and the help
// of other commands refers to them.
func TestRuntimeDirTold(t *testing.T) {
	const truth = "$XDG_RUNTIME_DIR/evensong. Without XDG_RUNTIME_DIR: /run/evensong (Linux, root and its owner), else evensong-UID in the temporary directory"
	texts := map[string]string{}
	for _, command := range []string{"serve", "status"} {
		_, texts[command], _ = evensong(append(strings.Fields(command), "--help")...)
	}
	for _, name := range []string{"configuration.md"} {
		texts[name] = string(testtext.ReadFile(t, filepath.Join("../../docs", name)))
	}
	for name, text := range texts {
		want := truth
		if name == "status" {
			want = "default: the same as for evensong serve --runtime-dir"
		}
		if !strings.Contains(strings.Join(strings.Fields(strings.ReplaceAll(text, "`", "")), " "), want) {
			t.Errorf("%s does not say: %s", name, want)
		}
	}
}

// TestSpreadMistyped: under the name spread, too, no library speaks to the user.
func TestSpreadMistyped(t *testing.T) {
	for args, want := range map[string]string{
		"-x":      `spread: unknown argument "-x"`,
		"extra":   `spread: unknown argument "extra"`,
		"-n":      "spread: -n needs a value",
		"-n a -l": "spread: -l needs a value",
		"-l=x":    `spread: -l "x": use y or n`,
	} {
		var errs bytes.Buffer
		code := run(append([]string{"spread"}, strings.Fields(args)...), strings.NewReader(""), io.Discard, &errs)
		if first, rest, _ := strings.Cut(errs.String(), "\n"); code != cli.ExitUsage || first != want || rest != spreadUsage {
			t.Errorf("spread %s: %d\n%s", args, code, errs.String())
		}
	}
	var name, path, record string
	if help, err := parseSpread([]string{"-n", "a", "-c=f", "-l", "y"}, &name, &path, &record); help || err != nil || name != "a" || path != "f" || record != "y" {
		t.Errorf("%v %v: %q %q %q", help, err, name, path, record)
	}
	var errs bytes.Buffer
	if code := run([]string{"spread", "-h"}, nil, io.Discard, &errs); code != 0 || errs.String() != spreadUsage {
		t.Errorf("spread -h: %d %s", code, errs.String())
	}
}

// A script must not take the help for the work. So a request for help succeeds only beside flags.
func TestHelpBesideArguments(t *testing.T) {
	testlong.Test(t, "many runs of the command")
	want := func(status int, line string) {
		t.Helper()
		var out, errs bytes.Buffer
		code := run(strings.Fields(line), strings.NewReader(""), &out, &errs)
		if code != status || out.Len()+errs.Len() == 0 || (code != 0 && out.Len() > 0) {
			t.Errorf("%s: status %d, want %d\n%.80s%.200s", line, code, status, &out, &errs)
		}
	}
	for _, cmd := range withSubcommands(newRootCommand()) {
		for _, flag := range []string{" -h", " --help"} {
			want(0, cmd.CommandPath()+flag)
			want(cli.ExitUsage, cmd.CommandPath()+flag+" db1")
			want(cli.ExitUsage, cmd.CommandPath()+" word"+flag)
		}
	}
	for _, args := range []string{
		"help lock", "help lock -h", "-h lock", "kv --help put", "kv",
		"serve -c x --help", "serve -h -c x", "data export --all -h", "status -vh", "status -hv",
	} {
		want(0, "evensong "+args)
	}
	for _, args := range []string{"lock job pg_dump -h db1", "kv put m/k -hsx", "kv put k -hello", "kv put -hsx", "status -host"} {
		want(cli.ExitUsage, "evensong "+args)
	}
	for name, flag := range map[string]string{
		"spread": "-n", "spuser": "-u", "sptuser": "-u", "flush_user": "-u", "spflooder": "-u", "spmonitor": "-n",
	} {
		want(0, name+" -h")
		want(cli.ExitUsage, name+" -h db1")
		want(0, name+" "+flag+" a --help")
	}
}
