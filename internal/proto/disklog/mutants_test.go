// SPDX-License-Identifier: Apache-2.0

package disklog

import (
	"testing"

	"evensong/internal/testing/testmutant"
)

func TestMutantsMatch(t *testing.T) { testmutant.Match(t) }

func TestMutants(t *testing.T) { testmutant.Run(t, "TestFollowLists") }
