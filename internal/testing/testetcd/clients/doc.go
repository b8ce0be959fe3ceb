// SPDX-License-Identifier: Apache-2.0

// Package clients tests six clients of etcd on daemons.
package clients
