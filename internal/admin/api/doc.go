// SPDX-License-Identifier: Apache-2.0

// Package api has the requests, answers and errors of the admin API, and the findings that follow from a status. The
// event loop fills these types, and package admin carries them over HTTP.
package api
