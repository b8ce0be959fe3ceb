// SPDX-License-Identifier: Apache-2.0

// Package twin sends the same seeded requests to etcd and to a daemon, and demands equal answers and events. The table
// in exceptions_test.go has all permitted differences. EVENSONG_SEEDS=all sends more than 100,000 requests.
package twin
