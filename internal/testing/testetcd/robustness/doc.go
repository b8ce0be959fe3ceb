// SPDX-License-Identifier: Apache-2.0

// Package robustness runs the traffic of etcd's robustness tests against three daemons with faults, and lets etcd's
// checker judge the history. Each run also crosses snapshots, and wipes a daemon that must then copy one.
// EVENSONG_ROBUSTNESS sets the number of runs. They mostly wait, so raise -parallel.
package robustness
