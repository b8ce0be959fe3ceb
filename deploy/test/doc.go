// SPDX-License-Identifier: Apache-2.0

// Package test tests the files in deploy. It is a module of its own, so that Evensong does not depend on Kubernetes.
//
// The tests read the files with the types of Kubernetes and with the loader of Compose. With root, iproute2 and a
// release, they also run the containers. They need no engine, because they play its part in namespaces of their own:
//
//	go run ./release -only linux/amd64
//	EVENSONG_DIST=$PWD/dist go test -C deploy/test -v
//
// The tests of pods cover these cases:
//
//   - Each pod gets an empty volume as soon as the probe allows. No update may be lost. After a change, test this with
//     100 MB of data and ten rounds: set EVENSONG_PODS_MB=100 and EVENSONG_PODS_ROUNDS=10.
//   - All pods restart at once, with new addresses, outdated DNS answers and one empty volume. The data must stay.
//   - Running pods switch from a list of voters to one template, and back.
//   - Pods use mutual TLS as the manual says: from the start, after a renewal, and after a switch from UDP.
package test
