// SPDX-License-Identifier: Apache-2.0

package frame

import (
	"testing"

	"evensong/internal/testing/testrelease"
)

// The additions of release 0.6.0 to the Evensong protocol are frozen.
func TestNativeFramesAsReleased(t *testing.T) {
	hello := NativeHello{User: "x", Program: "shop", ChecksCluster: true}
	for form, sent := range map[string][]byte{
		"hello that checks the cluster": hello.Append(nil),
		"DATA with early reads":         AppendNativeData(nil, &NativeDataInfo{Flags: NativeDataEarly, Epoch: 1}),
		"early READ":                    AppendNativeReadWith(nil, 2, NativeReadEarly),
		"early READY":                   AppendNativeReady(nil, NativeReadyInfo{Request: 2, Position: 3, Early: true}),
	} {
		testrelease.Frozen(t, testrelease.WithSites, form, sent)
	}
}

// The additions of release 0.7.0 to the Evensong protocol are frozen.
func TestBlockersAsReleased(t *testing.T) {
	announcement := AppendNativeData(nil, &NativeDataInfo{Flags: NativeDataBlockers, Epoch: 1})
	testrelease.Frozen(t, testrelease.WithTCP, "DATA with blockers", announcement)
	open := NativeOpenInfo{Copy: 1, Kind: 3, Space: []byte("s"), Object: []byte("o"), Blocker: true}
	testrelease.Frozen(t, testrelease.WithTCP, "OPEN with a blocker", AppendNativeOpen(nil, &open))
}
