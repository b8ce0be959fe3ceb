// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/advice"
	"evensong/replicated"
)

var (
	flagOrCommand = regexp.MustCompile(`(^|[ (])--[a-z-]+|evensong [a-z]+|DataVoters|for DAEMON`)
	// needsSocket matches the commands that must find a daemon, and have no method.
	needsSocket = regexp.MustCompile(`evensong (doctor|explain|kv|lock|elect|data import)`)
	// ownFlag matches a command with a flag of its own, which is no setting of the daemon.
	ownFlag = regexp.MustCompile(`(evensong (kv delete|lock|elect)) --[a-z]+`)
	// needsNoDaemon matches the advice that works without a running daemon.
	needsNoDaemon = regexp.MustCompile(`evensong (help|data dropped --dir|data export --all --dir)|--bcrypt-cost`)
)

// commandAdvice returns a flag or a command in a text that an embedder cannot use; empty: there is none.
func commandAdvice(text string) string {
	if strings.Contains(text, "Config.AdminSocket") {
		text = needsSocket.ReplaceAllString(ownFlag.ReplaceAllString(text, "$1"), "")
	}
	return flagOrCommand.FindString(needsNoDaemon.ReplaceAllString(text, ""))
}

// Errors name the options of the method, and have the program's names as it wrote them.
func TestImportKeepsNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		d := newService(t, "a").members["a"]
		for _, name := range []string{"row--spaced", "%s", "evensong data import", "DataVoters --yes"} {
			m := must(replicated.OpenMap[int](ctx, must(d.Open(ctx, name)), "m"))
			check(m.Put(ctx, name, 1))
			var file bytes.Buffer
			check(d.Export(ctx, &file, ExportOptions{Space: name}))
			check(m.Put(ctx, name, 2))
			text := fmt.Sprint(d.Import(ctx, &file, ImportOptions{}))
			if strings.Count(text, name) != 2 {
				t.Errorf("ERROR: the space and the key are %q: %s", name, text)
			}
			wantError(t, errors.New(strings.ReplaceAll(text, name, "")), "add the option Replace")
		}
		const edited = `{"format":"evensong data 1","space":"main"}` + "\n" + `{"entries":0,"sha256":"00"}` + "\n"
		for file, want := range map[string]string{edited: "the option Edited", "\x1f\x8b": "gunzip", "x": "an export"} {
			wantError(t, d.Import(ctx, strings.NewReader(file), ImportOptions{}), want)
		}
	})
}

// The same holds for the status, its findings, the log, and the errors of calls that wait.
func TestAdviceFitsEmbedders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const name = "b--name"
		var lines lockedLog
		d := newService(t, "").startWith("a", "ab", func(cfg *Config) {
			cfg.Voters[1] = name
			cfg.Logger = lines.logger()
		})
		_, openErr := d.Open(within(t, 10*time.Second), "shop")
		s := must(d.Status(t.Context()))
		for _, err := range []error{
			openErr, d.UpgradeData(within(t, time.Second)), d.AddVoter(within(t, time.Second), "c"),
			d.Export(within(t, time.Second), io.Discard, ExportOptions{}),
			errors.New(s.Reason), errors.New(fmt.Sprint(s.Problems)), errors.New(lines.Take()),
		} {
			wantError(t, err, "start "+name+",", "Daemon.Recover with the option Empty")
		}
	})
}

// Operators with commands keep the advice to run them, and a daemon of Load keeps the settings of its file.
func TestAdviceFollowsConfig(t *testing.T) {
	text := advice.Textf("set %s, or run %s, or %s", advice.Voters, advice.Recover, advice.Command("evensong explain"))
	for want, cfg := range map[string]Config{
		"set Config.Voters, or run Daemon.Recover, or evensong explain (commands need Config.AdminSocket)": {},

		"set Config.Voters, or run evensong data recover, or evensong explain": {AdminSocket: true},
		"set DataVoters, or run evensong data recover, or evensong explain":    {file: &file{}},
	} {
		got := text.For(cfg.reader())
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
