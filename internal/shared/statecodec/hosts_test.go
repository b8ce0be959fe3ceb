// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"reflect"
	"strings"
	"testing"
	"time"
)

func TestMoveTimes(t *testing.T) {
	type dates struct {
		Self    *dates
		Any     any
		Map     map[time.Time][1]*time.Time
		Wrapped ownTimes
	}
	at := time.Unix(1e9, 0)
	zone := time.FixedZone("", 60)
	d := &dates{Any: at, Map: map[time.Time][1]*time.Time{at: {new(at)}}, Wrapped: ownTimes{at}}
	d.Self = d
	MoveTimes(d, func(time.Time) *time.Location { return zone })
	zones := map[*time.Location]int{}
	VisitTimes(d, func(t time.Time) { zones[t.Location()]++ })
	if len(zones) != 1 || zones[zone] != 3 || d.Wrapped.Location() != zone {
		t.Errorf("%+v has the zones %v", d, zones)
	}
}

func TestHostAdvice(t *testing.T) {
	type list struct{ Next *list }
	for typ, want := range map[reflect.Type]string{
		reflect.TypeFor[list]():                           "",
		reflect.TypeFor[map[int][]struct{ F *float32 }](): floatRemedy,
		reflect.TypeFor[map[time.Time]any]():              ZoneRemedy,
	} {
		if got := strings.TrimPrefix(HostAdvice(typ), ". "); got != want {
			t.Errorf("%v: %s", typ, got)
		}
	}
}
