// SPDX-License-Identifier: Apache-2.0

package listener

import "io/fs"

// MayWrite cannot tell without trying.
func MayWrite(string) error { return nil }

// replaceable cannot tell without trying.
func replaceable(string, fs.FileInfo) error { return nil }
