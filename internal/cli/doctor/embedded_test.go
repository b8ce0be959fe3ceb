// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"strings"
	"testing"

	"evensong/internal/admin/api"
)

// Advice about files is followed by what an embedder can do.
func TestAdviceForEmbeddedDaemons(t *testing.T) {
	differs := []api.Member{{Name: "b", Differs: []string{"TokenTimeout differs"}}}
	for _, row := range []struct {
		status api.Status
		want   bool
	}{
		{api.Status{Embedded: true, Members: differs}, true},
		{api.Status{Embedded: true}, false},
		{api.Status{Members: differs}, false},
	} {
		var out strings.Builder
		err := Write(&out, []Daemon{{Name: "a", status: &row.status}}, Text)
		if err != nil || strings.Contains(out.String(), api.EmbeddedAdvice) != row.want {
			t.Errorf("embedded: %v; error: %v; output:\n%s", row.status.Embedded, err, &out)
		}
	}
}
