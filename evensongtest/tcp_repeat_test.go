// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"strings"
	"testing"

	"evensong/internal/testing/testlong"
)

// The clusters of a test use TCP by default if its name contains "OnTCP". So one test can repeat others there.
func init() {
	amendConfig = func(t testing.TB, cfg *Config) {
		if cfg.Transport == "" && strings.Contains(t.Name(), "OnTCP") {
			cfg.Transport = "tcp"
		}
	}
}

// TestRepeatedOnTCP repeats quick tests of failover, locks and distance.
func TestRepeatedOnTCP(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for name, test := range map[string]func(*testing.T){
		"ShortLeaseOfLostMachine":  TestShortLeaseOfLostMachine,
		"ShortLeaseStays":          TestShortLeaseStays,
		"LockFailoverAfterSpike":   TestLockFailoverAfterSpike,
		"DistantArrivalKeepsLocks": TestDistantArrivalKeepsLocks,
		"DistantRing":              TestDistantRing,
		"TimersFollowDistance":     TestTimersFollowDistance,
	} {
		t.Run(name, test)
	}
}

// TestLongRepeatedOnTCP repeats further tests of failover, locks, groups and distance.
func TestLongRepeatedOnTCP(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for name, test := range map[string]func(*testing.T){
		"WritesKeepLocks":        TestWritesKeepLocks,
		"NearZones":              TestNearZones,
		"HangDuringTick":         TestHangDuringTick,
		"RollCallKeepsMajority":  TestRollCallKeepsMajority,
		"RollCallOn":             TestRollCallOn,
		"FailoverAtDistance":     TestFailoverAtDistance,
		"LocksAtDistance":        TestLocksAtDistance,
		"ShortLeaseFollowsDelay": TestShortLeaseFollowsDelay,
		"MergeAtDistance":        TestMergeAtDistance,
		"RollCallIsUnseen":       TestRollCallIsUnseen,
		"WideTimeout":            TestWideTimeout,
		"DistantLoneCaller":      TestDistantLoneCaller,
		"DistantOthersDoNotWait": TestDistantOthersDoNotWait,
		"DistantStateTransfer":   TestDistantStateTransfer,
		"DistantPutsUnderLoss":   TestDistantPutsUnderLoss,
	} {
		t.Run(name, test)
	}
}
