// SPDX-License-Identifier: Apache-2.0

package scratch

import "os"

// Windows removes no open file, so it needs no lock. A removal between Close and the rename makes the rename fail, and
// leaves the target unchanged.

func hold(*os.File) (release func()) { return func() {} }

func removeAbandoned(path string) { _ = os.Remove(path) }
