// SPDX-License-Identifier: Apache-2.0

// Package jointest has the scenarios of members that join by address, and find each other by name. It has only tests.
package jointest
