// SPDX-License-Identifier: Apache-2.0

package logging

import "os"

// standard is nil: no path names the standard output here.
func standard(string) *os.File { return nil }
