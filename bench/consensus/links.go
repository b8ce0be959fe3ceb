// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"evensong/internal/testing/testcluster"
)

// limitLinks connects the hosts by a switch, and limits each cable in both directions.
func limitLinks(w *testcluster.Network, mbit int) error {
	limit := func(namespace, device string) error {
		return testcluster.Run("", "tc", "-n", namespace, "qdisc", "add", "dev", device, "root", "tbf",
			"rate", fmt.Sprint(mbit, "mbit"), "burst", "16kb", "latency", "50ms")
	}
	err := w.Connect()
	for i := 0; i < len(w.Hosts) && err == nil; i++ {
		err = errors.Join(limit(w.Hosts[i], "e0"), limit(w.Switch, testcluster.Port(i)))
	}
	return err
}

// sentBits returns the bits that the host of each member has sent, with all headers. On loopback they are zero.
func sentBits(members []member) []float64 {
	bits := make([]float64, len(members))
	for i, m := range members {
		devices, _ := os.ReadFile(fmt.Sprintf("/proc/%d/net/dev", m.program().PID())) // an ended process fails the load
		bits[i] = 8 * parseSentBytes(string(devices))
	}
	return bits
}

// parseSentBytes reads the line of the device e0, in which eight counters of received traffic come first.
func parseSentBytes(devices string) (sent float64) {
	const sentField = 8
	_, line, _ := strings.Cut(devices, " e0:")
	if fields := strings.Fields(line); len(fields) > sentField {
		_, _ = fmt.Sscan(fields[sentField], &sent) // the kernel writes numbers
	}
	return sent
}
