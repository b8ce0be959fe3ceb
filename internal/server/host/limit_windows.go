// SPDX-License-Identifier: Apache-2.0

package host

// fileLimit returns a high number: this system has no practical limit.
func fileLimit() uint64 { return 1 << 20 }
