// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"encoding/json"
	"io"
	"regexp"
	"strings"
	"testing"
)

// TestRewrittenFile imports a backup after tools have changed its form.
func TestRewrittenFile(t *testing.T) {
	from := newCluster(t)
	from.put("m/k", "line\r\n")
	from.put("visits", "3")
	file := exportAll(t, from)
	var sorted strings.Builder
	for line := range strings.Lines(file) {
		var fields map[string]json.RawMessage
		_ = json.Unmarshal([]byte(line), &fields)
		_ = writeJSON(&sorted, fields)
	}
	dated := regexp.MustCompile(`"time":"[^"]*"`).ReplaceAllString(file, `"time":"last night"`)
	for _, row := range []struct {
		name, file string
		o          ImportOptions
		refusal    string
	}{
		{"sorted fields", sorted.String(), ImportOptions{Edited: true}, ""},
		{"spaces", strings.ReplaceAll(sorted.String(), `{"`, `{ "`), ImportOptions{Edited: true}, ""},
		{"CRLF", strings.ReplaceAll(file, "\n", "\r\n"), ImportOptions{}, ""},
		{"another date", dated, ImportOptions{Edited: true}, ""},
		{"another date, not announced", dated, ImportOptions{}, "add --edited"},
		{"an entry with a space", file + `{"space":"x","map":"m","key":"a","value":1}`,
			ImportOptions{Edited: true}, `unknown field "space"`},
	} {
		to := newCluster(t)
		err := Import(t.Context(), to, strings.NewReader(row.file), row.o, io.Discard)
		isRefused := err != nil && row.refusal != "" && strings.Contains(err.Error(), row.refusal)
		isRestored := err == nil && row.refusal == "" && to.export("main") == from.export("main")
		if !isRefused && !isRestored {
			t.Errorf("%s: %v", row.name, err)
		}
	}
}
