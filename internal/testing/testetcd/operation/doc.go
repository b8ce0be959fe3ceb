// SPDX-License-Identifier: Apache-2.0

// Package operation tests the etcd port under stalled disks, long use and load.
package operation
