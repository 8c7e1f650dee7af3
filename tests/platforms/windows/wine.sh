# shellcheck shell=bash
# The Wine environment that build.sh and test.sh share. They source this file in the repository's root.
here=tests/platforms/windows
work=$PWD/target/windows
# Drive Z: is the root of the Linux file system.
export WINEPREFIX=$work/prefix WINEPATH="Z:$work/conda;Z:$work/conda/Library/bin" WINEDEBUG=-all
export WINEDLLOVERRIDES='mscoree,mshtml,winemenubuilder.exe='
export LC_ALL=C.UTF-8
unset DISPLAY WAYLAND_DISPLAY

# Debian's Wine has no preloader to reserve the fixed addresses of Windows. If Linux happens to put the heap of a new process at one of
# them, the process exits before it starts, which Node.js reports as `spawn UNKNOWN`. Child processes inherit the fixed layout.
wine=(setarch --addr-no-randomize wine)
if ! setarch --addr-no-randomize true 2>/dev/null; then
    echo "warning: cannot disable address space randomization, so a Windows process may occasionally fail to start" >&2
    wine=(wine)
fi

# Runs a Windows program. Under Wine, Python needs pipes as its standard streams.
windows() { : | env --default-signal "${wine[@]}" "$@" 2>&1 | sed -u 's/\r$//'; }

# Node needs a file instead.
windows_node() {
    local status=0
    "${wine[@]}" "$work/conda/node.exe" "$@" </dev/null >"$work/node.out" 2>&1 || status=$?
    cat "$work/node.out"
    return $status
}

# Without a persistent server, Wine would restart its services for each program. Only the processes of our prefix are ended.
mkdir -p "$WINEPREFIX"
wineserver --kill || true
wineserver --persistent
trap 'wineserver --kill || true' EXIT
# The services would keep the pipes of the program that starts them open.
start_wine() { "${wine[@]}" cmd /c exit </dev/null >/dev/null 2>&1; }
