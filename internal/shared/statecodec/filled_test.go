// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"reflect"
	"testing"
)

// A short search calls no field empty that the rest of the state can have.
func TestEmptyFields(t *testing.T) {
	type account struct{ Rare int }
	type bank struct {
		Accounts []*account
		Held     int
	}
	b := new(bank)
	for range 100 {
		b.Accounts = append(b.Accounts, new(account))
	}
	rare := FieldID{reflect.TypeFor[account](), "Rare"}
	owner := reflect.TypeFor[bank]()
	for most, isWhole := range map[int]bool{1: false, 10: false, 1000: true} {
		isEmpty := EmptyFields(b, most)
		got := [...]bool{isEmpty(rare), isEmpty(FieldID{owner, "Held"}), isEmpty(FieldID{owner, "Accounts"})}
		if got != [...]bool{isWhole, true, false} {
			t.Errorf("with %d visits, Rare, Held and Accounts are empty: %v", most, got)
		}
	}
}
