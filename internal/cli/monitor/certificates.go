// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"evensong/internal/admin/api"
	"evensong/internal/shared/termsafe"
)

// writeRefusedFiles prints the certificates whose files differ from the ones in use.
func writeRefusedFiles(row rowFunc, s *api.Status) {
	for _, r := range s.RefusedFiles {
		f := r.Finding()
		row("renewal", "%s", termsafe.Escape(f.Text))
		row("", "%s", f.Next)
	}
}
