// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"evensong/internal/proto/choice"
	"evensong/internal/proto/lineage"
	"evensong/internal/proto/quorum"
)

// These types are part of the durable state. Other packages declare them, because package choice needs them too.
type (
	List       = quorum.List
	Voter      = quorum.Voter
	Lineage    = lineage.Lineage
	Health     = choice.Health
	Protection = choice.Protection
	Copy       = choice.Copy
)

// The values of Health.
const (
	Sound    = choice.Sound
	Doubtful = choice.Doubtful
	Damaged  = choice.Damaged
)

const vacant = quorum.Vacant
