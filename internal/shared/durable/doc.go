// SPDX-License-Identifier: Apache-2.0

// Package durable changes the names of files so that they survive a power failure, on each system. Sync the file's
// content, call Rename, and then call SyncDir. Programs link this package, so it uses only the standard library.
package durable
