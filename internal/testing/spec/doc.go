// SPDX-License-Identifier: Apache-2.0

// Package spec has the formal specification of the replicated log, in Promela, and the tests that check it.
//
//	choice.pml   which log continues
//	log.pml      rings, commits, changes of the voters, faults, and the properties
//	inputs.pml   all small inputs of the choice, to compare it with the Go function
//
// bounds_test.go generates the bounds, and lists those in which a search must find a lost commit.
//
// The tests need spin and gcc, and run only with EVENSONG_SPEC, which selects the bounds:
//
//	EVENSONG_SPEC=small go test -v ./internal/testing/spec
//	EVENSONG_SPEC=large go test -v -timeout 40m ./internal/testing/spec
//
// A failed check prints the steps of its counterexample. docs/protocol/choice.md says what the specification omits.
package spec
