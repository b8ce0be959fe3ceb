// SPDX-License-Identifier: Apache-2.0

// Package datatest has the scenarios of maps, counters and elections. It has only tests.
package datatest
