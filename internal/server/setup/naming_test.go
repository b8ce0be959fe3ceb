// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"evensong/internal/server/config"
	"evensong/internal/server/logging"
)

// TestNamed: a line has the name once, also if it says so itself, or the logger was named before.
func TestNamed(t *testing.T) {
	var out bytes.Buffer
	log := Named(Named(slog.New(slog.NewJSONHandler(&out, nil)), "alpha"), "alpha")
	log.Info("starting the daemon", "proc", "alpha")
	log.Info("membership changed")
	for line := range strings.Lines(out.String()) {
		if strings.Count(line, `"proc":"alpha"`) != 1 {
			t.Errorf("%s", line)
		}
	}
}

// A text log has long names. In JSON, the released keys keep the short names, and further keys have the long ones.
func TestLongNamesInLog(t *testing.T) {
	const long = "till.shop.example.com"
	short := config.ShortName(long)
	for text, want := range map[bool][]string{
		true: {` members="[a LONG]" state=ready proc=LONG `},
		false: {`"members":["a","SHORT"],"members_long":["a","LONG"],"state":"ready",`,
			`"proc":"SHORT","proc_long":"LONG"`},
	} {
		var out bytes.Buffer
		events, err := logging.Open(config.Log{TimeStamp: text}, "host", &out)
		if err != nil {
			t.Fatal(err)
		}
		log := Named(events.Logger(), short)
		log.Handler().(namingHandler).long.Add(short, long)
		log.Error("membership changed", "members", []string{"a", short}, "state", "ready")
		events.Close()
		for _, part := range want {
			part = strings.NewReplacer("SHORT", short, "LONG", long).Replace(part)
			if !strings.Contains(out.String(), part) {
				t.Errorf("want %s in %s", part, &out)
			}
		}
	}
}
