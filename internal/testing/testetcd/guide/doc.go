// SPDX-License-Identifier: Apache-2.0

// Package guide runs each block of commands in docs/coming-from-etcd.md, beside etcd 3.7 and with its tools.
package guide
