//! Windows: the clock, TCP connections, and thread and host names.
#![allow(unsafe_code)]

mod exit;

pub(crate) use exit::{flush_streams, register_exit_handler};
use std::io;
use std::net::SocketAddr;
use std::os::windows::io::AsRawSocket;
use std::ptr::null_mut;
use tokio::net::{TcpSocket, TcpStream};
use windows_sys::Win32::Networking::WinSock::WSAIoctl;
use windows_sys::Win32::System::Performance::{QueryPerformanceCounter, QueryPerformanceFrequency};
use windows_sys::Win32::System::SystemInformation::{ComputerNameDnsHostname, GetComputerNameExW};
use windows_sys::Win32::System::Threading::GetCurrentThreadId;

/// Returns the nanoseconds since boot. The performance counter is documented to include standby and hibernation.
pub(crate) fn now() -> u64 {
    let (mut ticks, mut per_second) = (0, 1);
    // SAFETY: each call writes only to its argument.
    unsafe { (QueryPerformanceCounter(&mut ticks), QueryPerformanceFrequency(&mut per_second)) };
    (ticks as u128 * 1_000_000_000 / per_second as u128) as u64
}

/// Opens a TCP connection.
///
/// Windows retries a refused connection for two seconds, which is longer than our timeout. On loopback the retries are turned off, so that a
/// stopped server is reported as refusing, and `localhost` moves on from `::1` to `127.0.0.1` immediately.
pub(crate) async fn connect_tcp(address: SocketAddr) -> io::Result<TcpStream> {
    const SIO_TCP_INITIAL_RTO: u32 = 0x9800_0011;
    /// `TCP_INITIAL_RTO_PARAMETERS`: an unspecified round-trip time (`u16::MAX`), and no SYN retransmissions (-2).
    const NO_RETRIES: [u8; 4] = [0xff, 0xff, 0xfe, 0];
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    if address.ip().is_loopback() {
        let (raw, input) = (socket.as_raw_socket() as usize, NO_RETRIES.as_ptr().cast());
        // SAFETY: the call is synchronous, reads the 4 bytes of `input`, and writes only the length. If it fails, the retries remain.
        unsafe { WSAIoctl(raw, SIO_TCP_INITIAL_RTO, input, 4, null_mut(), 0, &mut 0, null_mut(), None) };
    }
    socket.connect(address).await
}

pub(crate) fn thread_id() -> usize {
    // SAFETY: always succeeds.
    unsafe { GetCurrentThreadId() as usize }
}

/// Returns what `hostname` prints. `COMPUTERNAME` would be cut to 15 characters, and may be missing from a service's environment.
pub(crate) fn host_name() -> String {
    let mut name = [0; 256];
    let mut length = name.len() as u32;
    // SAFETY: the call writes at most `length` characters, and then their number.
    let found = unsafe { GetComputerNameExW(ComputerNameDnsHostname, name.as_mut_ptr(), &mut length) } != 0;
    if found { String::from_utf16_lossy(&name[..length as usize]) } else { String::new() }
}
