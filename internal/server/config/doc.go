// SPDX-License-Identifier: Apache-2.0

// Package config reads the configuration of a daemon, and checks it. The configuration is a file in the format of
// spread.conf, or flags and environment variables, or both.
//
// The steps are separate, so that tests need no network. Each is a pure function of its arguments:
//
//	Parse     bytes of a file       -> Config, or all Problems of the file
//	Assemble  Config + flags + env  -> Config; a flag wins over EVENSONG_*, that over the file, that over the default
//	Embed     fields of a program   -> Config, by the steps of Assemble
//	Read      Parse and Assemble, from the named file or the search path: daemons begin with it
//	Resolve   host names            -> addresses, by a resolver that the caller passes in
//	Identify  which daemon am I     -> index into Daemons, by name, host name or interface addresses passed in
//	FactsOf   common settings       -> Facts, small enough for a packet; Diff says in words how two daemons differ
//
// A value that is not set is zero, and the package that uses it supplies the default. This package knows which values
// are set and whether they fit together. It modifies nothing that it has returned. Copies of a Config may share slices,
// so do not change them. All functions may be called concurrently.
//
// # Add a setting
//
//  1. Add a field to [Config], and a row to the table in settings.go. The flag, the variable, the directive, "config
//     show" and the differences at a reload follow from it.
//  2. Use the field in internal/server/setup/assemble.go. If a reload may change it, apply it in Reconfigure of its
//     layer. If its default depends on other settings, report the value in setup/inforce.go. If embedded
//     daemons need the setting, add a field to daemon.Config, and a row in daemon/config.go.
//  3. Add the flag to a group in cmd/evensong/usage.go, and a bad value to TestOptionMistakes in this package. If
//     none of the samples in units_test.go is a valid value, add one.
//  4. Mention the setting in the changelog.
//
// Then regenerate the table in docs/configuration.md, and run the tests:
//
//	go test ./internal/server/config -run TestReferenceIsComplete -update
//	go test ./internal/server/config ./internal/server/setup ./cmd/evensong
package config
