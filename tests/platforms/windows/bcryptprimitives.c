/* Rust's standard library needs this DLL, which Windows 10 has and Wine 8.0 lacks. It is only installed in the Wine prefix of the tests. */
#include <windows.h>
#include <ntsecapi.h>

__declspec(dllexport) BOOL WINAPI ProcessPrng(BYTE *bytes, SIZE_T length) {
    return RtlGenRandom(bytes, (ULONG)length);
}
