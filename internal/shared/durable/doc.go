// SPDX-License-Identifier: Apache-2.0

// Package durable replaces and renames files so that they survive a power failure, on each system. Call Replace, or
// Rename for a synced file, and then SyncDir. Programs link this package, so it uses only the standard library.
package durable
