// SPDX-License-Identifier: Apache-2.0

// Package kubestorage runs the tests of Kubernetes' storage layer against daemons.
package kubestorage
