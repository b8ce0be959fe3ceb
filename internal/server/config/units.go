// SPDX-License-Identifier: Apache-2.0

package config

import (
	"math"
	"math/big"
	"regexp"
	"strings"
	"time"
)

// A quantity is a decimal number with a unit, which may follow after a space.
const quantity = `([0-9]+\.?[0-9]*|\.[0-9]+) *([a-zA-Zµμ]*)`

var (
	sizeForm     = regexp.MustCompile(`^([+-]?)` + quantity + `$`)
	durationForm = regexp.MustCompile(`^([+-]?)((?:` + quantity + ` *)+)$`)
	durationPart = regexp.MustCompile(quantity)
)

// byteUnits have the spellings of the manual and of Kubernetes. MB and M are missing, because people disagree on them.
var byteUnits = map[string]int64{
	"": 1, "B": 1, "bytes": 1,
	"KiB": 1 << 10, "Ki": 1 << 10, "MiB": 1 << 20, "Mi": 1 << 20,
	"GiB": 1 << 30, "Gi": 1 << 30, "TiB": 1 << 40, "Ti": 1 << 40,
}

// timeUnits have the spellings of the manual and of Go.
var timeUnits = map[string]time.Duration{
	"ns": time.Nanosecond, "us": time.Microsecond, "µs": time.Microsecond, "μs": time.Microsecond,
	"ms": time.Millisecond, "s": time.Second, "m": time.Minute, "min": time.Minute, "h": time.Hour,
	"d": 24 * time.Hour, "day": 24 * time.Hour, "days": 24 * time.Hour,
}

// parseBytes reads a size such as 8388608, 1.5 MiB or 512Mi.
func parseBytes(s string) (n int64, ok bool) {
	m := sizeForm.FindStringSubmatch(s)
	if m == nil {
		return 0, false
	}
	number, unit := m[2], byteUnits[m[3]]
	isPartOfByte := unit == 1 && strings.Contains(number, ".")
	if unit == 0 || isPartOfByte {
		return 0, false
	}
	return signed(m[1], scaled(number, unit)), true
}

// parseDuration reads a time such as 300ms, 5 min or 2m0s. Each number needs its unit.
func parseDuration(s string) (d time.Duration, ok bool) {
	m := durationForm.FindStringSubmatch(s)
	if m == nil {
		return 0, false
	}
	var sum int64
	for _, part := range durationPart.FindAllStringSubmatch(m[2], -1) {
		unit := timeUnits[part[2]]
		if unit == 0 {
			return 0, s == "0"
		}
		sum += min(scaled(part[1], int64(unit)), math.MaxInt64-sum)
	}
	return time.Duration(signed(m[1], sum)), true
}

// scaled multiplies the number of a quantity, and rounds down. It returns the largest number for one that is too large.
func scaled(number string, unit int64) int64 {
	whole, fraction, _ := strings.Cut(number, ".")
	n, _ := new(big.Int).SetString(whole+fraction, 10)
	n.Mul(n, big.NewInt(unit))
	n.Quo(n, new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(len(fraction))), nil))
	if !n.IsInt64() {
		return math.MaxInt64
	}
	return n.Int64()
}

func signed(sign string, n int64) int64 {
	if sign == "-" {
		return -n
	}
	return n
}
