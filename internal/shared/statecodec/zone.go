// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"fmt"
	"reflect"
	"time"
)

var timeType = reflect.TypeFor[time.Time]()

// noteZone reports a time.Time in a named zone, once for each field. JSON keeps only the offset, so a restored time
// ignores daylight saving time. Decoded times are in UTC, in the local zone, or in a zone without a name.
func (g *graph) noteZone(v reflect.Value, in *member) {
	t, _ := reflect.TypeAssert[time.Time](v)
	zone := t.Location()
	isRestored := zone == time.UTC || zone == time.Local || zone.String() == ""
	if isRestored || g.zoned[in] {
		return
	}
	abbreviation, offset := t.Zone()
	if abbreviation == "UTC" && offset == 0 { // an alias, such as Etc/UTC
		return
	}
	g.zoned[in] = true
	g.losses[fmt.Sprintf("%s has a time in the zone %s, and a snapshot keeps only its offset; "+
		"store it in UTC, and call In before you calculate with it", in, zone)] = true
}
