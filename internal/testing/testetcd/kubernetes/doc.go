// SPDX-License-Identifier: Apache-2.0

// Package kubernetes tests a real kube-apiserver on daemons.
package kubernetes
