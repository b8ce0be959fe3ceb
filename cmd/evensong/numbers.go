// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// These functions check numbers and durations in flags, for all commands: they must be positive. zeroIsFine marks a
// flag that may be zero, useCustomBounds one whose command checks it.

const (
	boundsKey    = "evensong_bounds"
	fromZero     = "from zero"
	customBounds = "own"
	exampleKey   = "evensong_example"
)

// zeroIsFine lets flags be zero.
func zeroIsFine(cmd *cobra.Command, names ...string) { annotate(cmd, boundsKey, fromZero, names...) }

// useCustomBounds leaves flags to their command.
func useCustomBounds(cmd *cobra.Command, names ...string) {
	annotate(cmd, boundsKey, customBounds, names...)
}

func annotate(cmd *cobra.Command, key, value string, names ...string) {
	for _, name := range names {
		if err := cmd.Flags().SetAnnotation(name, key, []string{value}); err != nil {
			panic(err) // the flag is bound a few lines above
		}
	}
}

// example has a suggested value for a flag with a mistake; otherwise the default is suggested.
func example(cmd *cobra.Command, name, value string) { annotate(cmd, exampleKey, value, name) }

// checkFlags refuses flags that exclude each other, and values of the right type that are out of range.
func checkFlags(cmd *cobra.Command) (err error) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if err == nil {
			err = checkExclusive(cmd, f)
		}
		if err == nil {
			err = checkNumber(f)
		}
	})
	f := cmd.Flags()
	needsLogin := f.Lookup("login") != nil && !f.Changed("etcd") // etcd's login is --user
	if err == nil && f.Changed("password") && needsLogin && !f.Changed("login") {
		err = errors.New("-p also needs a login name; set the name with -n")
	}
	return err
}

// checkNumber refuses a number or duration that is too small.
func checkNumber(f *pflag.Flag) error {
	bounds := strings.Join(f.Annotations[boundsKey], "")
	var sign int // of the value
	want := "use at least 1"
	switch f.Value.Type() {
	case "duration":
		d, _ := time.ParseDuration(f.Value.String())
		sign = cmp.Compare(d, 0)
		such := "10s"
		if usual, _ := time.ParseDuration(f.DefValue); usual > 0 {
			such = shortDuration(usual)
		} else if a := f.Annotations[exampleKey]; a != nil {
			such = a[0]
		}
		want = "use a positive duration, such as " + such
	case "int":
		n, _ := strconv.Atoi(f.Value.String())
		sign = cmp.Compare(n, 0)
	case "float64":
		x, _ := strconv.ParseFloat(f.Value.String(), 64)
		sign = cmp.Compare(x, 0) // NaN counts as negative
		want = "use a positive number"
	default:
		return nil
	}
	if sign > 0 || bounds == customBounds || bounds == fromZero && sign == 0 {
		return nil
	}
	if bounds == fromZero {
		want = "use 0 or more"
	}
	return fmt.Errorf("--%s %s: %s", f.Name, f.Value, want)
}

// shortDuration formats a duration as users write it: 1m, not 1m0s.
func shortDuration(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}

// exclusiveKey is where cobra keeps the groups of flags that exclude each other, as names with blanks between them.
const exclusiveKey = "cobra_annotation_mutually_exclusive"

// checkExclusive refuses two flags that exclude each other.
func checkExclusive(cmd *cobra.Command, f *pflag.Flag) error {
	for _, group := range f.Annotations[exclusiveKey] {
		names := strings.Fields(group)
		i := slices.IndexFunc(names, func(name string) bool { return name != f.Name && cmd.Flags().Changed(name) })
		if i >= 0 {
			return fmt.Errorf("--%s and --%s cannot be combined; use only one of them", f.Name, names[i])
		}
	}
	return nil
}
