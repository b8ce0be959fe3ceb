// SPDX-License-Identifier: Apache-2.0

package update

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestHintedTargets(t *testing.T) {
	entry := Write{Do: WriteAppend, Kind: Log, Object: "m", Value: []byte("x")}
	other := Write{Do: WriteAppend, Kind: Log, Object: "n", Value: []byte("x")}
	naming := Write{Do: WriteEphemeral, Kind: Log, Object: "m", Key: NamingKey}
	hints := func(object, text string) []Check { return AppendHints(nil, object, []byte(text)) }
	many := strings.Repeat("abc", MaxHints)
	for name, row := range map[string]struct {
		checks []Check
		writes []Write
		want   []string
	}{
		"none":            {nil, []Write{entry}, []string{"m/"}},
		"two":             {hints("m", "abcdef"), []Write{entry}, []string{"m/abc", "m/def"}},
		"several checks":  {hints("m", many), []Write{entry}, slices.Repeat([]string{"m/abc"}, MaxHints)},
		"malformed":       {append(hints("m", "abc"), hints("m", "ab")...), []Write{entry}, []string{"m/"}},
		"another object":  {hints("m", "abc"), []Write{other}, []string{"n/"}},
		"two objects":     {append(hints("m", "abc"), hints("n", "def")...), []Write{entry}, []string{"m/"}},
		"a further write": {hints("m", "abc"), []Write{entry, naming}, []string{"m/", "m/" + NamingKey}},
	} {
		for _, c := range row.checks {
			if !IsKey([]byte(c.Key)) {
				t.Errorf("%s: a check has an invalid key of %d bytes", name, len(c.Key))
			}
		}
		op := Operation{Client: 1, Number: 1, Space: "s"}
		targets, _ := new(Forecast).Targets(op.AppendTransact(nil, row.checks, row.writes))
		var got []string
		for _, target := range targets {
			got = append(got, fmt.Sprintf("%s/%s", target.Object, target.Key))
		}
		if !slices.Equal(got, row.want) {
			t.Errorf("%s: got %.9q, want %.9q", name, got, row.want)
		}
	}
}
