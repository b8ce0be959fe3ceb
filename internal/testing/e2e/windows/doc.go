// SPDX-License-Identifier: Apache-2.0

// Package windows tests the program for Windows: replicated data in a state directory, a closed console, and the
// service. The tests run only on request, because they install a service.
//
// On Linux, this runs them under Wine, with the tests of the packages that write files. It needs Debian's packages wine
// and gcc-mingw-w64-x86-64-win32:
//
//	EVENSONG_WINE=1 go test -v -count=1 -timeout 30m ./internal/testing/e2e/windows
//
// On Windows, build the program, set EVENSONG_E2E_BIN to its full path, and run go test as an administrator.
package windows
