// SPDX-License-Identifier: Apache-2.0

// A stand-in for bcryptprimitives.dll, which each Go program loads and Wine 8 lacks.

#include <windows.h>
#include <ntsecapi.h>

__declspec(dllexport) BOOL WINAPI ProcessPrng(PBYTE bytes, SIZE_T length) { return RtlGenRandom(bytes, (ULONG)length); }
