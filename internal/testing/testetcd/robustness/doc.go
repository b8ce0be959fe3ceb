// SPDX-License-Identifier: Apache-2.0

// Package robustness runs the traffic of etcd's robustness tests against three daemons with faults, and lets etcd's
// checker judge the history. EVENSONG_ROBUSTNESS sets the number of runs. They mostly wait, so raise -parallel.
package robustness
