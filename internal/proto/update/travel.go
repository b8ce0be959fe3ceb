// SPDX-License-Identifier: Apache-2.0

package update

import "time"

// slowBytes is half of what a link of 4 Mbit/s carries in a second.
const slowBytes = 256 << 10

// TravelTime returns what a timer allows for so many bytes, if the throughput is not measured.
func TravelTime(bytes int) time.Duration { return time.Duration(bytes/slowBytes) * time.Second }
