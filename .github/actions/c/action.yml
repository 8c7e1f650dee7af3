name: c
description: Installs GCC 16 and CMake 4.4 on an Ubuntu runner, whose own GCC rejects -std=c23.
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        sudo add-apt-repository --yes ppa:ubuntu-toolchain-r/test
        sudo apt-get install --yes gcc-16 g++-16
        for name in cc gcc; do sudo ln -sf /usr/bin/gcc-16 "/usr/local/bin/$name"; done
        for name in c++ g++; do sudo ln -sf /usr/bin/g++-16 "/usr/local/bin/$name"; done
        PIPX_BIN_DIR=$RUNNER_TEMP/cmake pipx install 'cmake==4.4.*'
        echo "$RUNNER_TEMP/cmake" >>"$GITHUB_PATH"
