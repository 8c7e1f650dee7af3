# The README's commands and the conformance scenarios on the systems that `make test-all` can only emulate: nightly, on request, and before a release.
name: platforms
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:
permissions:
  contents: read
jobs:
  # Follows the README, with Apple's make, bash and compiler. There is no Intel job, because Homebrew no longer builds packages for it.
  macos:
    runs-on: macos-26
    timeout-minutes: 120
    defaults:
      run: { shell: bash } # with pipefail
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/rust
      - uses: ./.github/actions/java
      - uses: actions/setup-node@v5
        with: { node-version: 26 }
      - uses: actions/setup-python@v6
        with: { python-version: "3.15" }
      - run: brew install pkgconf redis maven
      - run: make demo
      - run: python3 -B tests/manual/after_demo.py
      - run: python3 -B tests/manual/tutorial.py
      - run: make test
      - name: Save the README's programs, and start their server
        run: |
          mkdir -p target/readme
          for file in main.py:python main.mjs:js Orders.java:java main.c:c; do
            awk -v mark="\`\`\`${file#*:}" 'on && /^```$/ { exit } on; $0 == mark { on = 1 }' README.md >"target/readme/${file%:*}"
          done
          redis-server --bind 127.0.0.1 ::1 --save '' --daemonize yes
      - name: Python
        run: |
          python3 -m venv target/readme/venv
          target/readme/venv/bin/pip install ./bindings-python
          target/readme/venv/bin/python target/readme/main.py | grep 'lock acquired'
          target/readme/venv/bin/quorlock run backup --url redis://localhost -- echo "one machine at a time"
      - name: Node.js
        run: |
          make npm
          cd target/readme
          echo '{}' >package.json
          npm install ../dist/release/quorlock-*.tgz
          node main.mjs | grep 'lock acquired'
      - name: Java
        run: |
          make jar
          java -cp target/dist/release/quorlock-[0-9]*[0-9].jar target/readme/Orders.java | grep 'lock acquired'
      - name: C, with pkg-config and CMake, shared and static
        run: |
          make clib
          sudo make install
          rm -f target/release/{,deps/}libquorlock.dylib # the programs must load the installed one
          cd target/readme
          # shellcheck disable=SC2046
          cc main.c $(pkg-config --cflags --libs quorlock) -o pkg-config
          cat >CMakeLists.txt <<END
          cmake_minimum_required(VERSION 4.4)
          project(readme C)
          find_package(quorlock REQUIRED)
          add_executable(shared main.c)
          target_link_libraries(shared quorlock::quorlock)
          add_executable(static main.c)
          target_link_libraries(static quorlock::quorlock_static)
          END
          cmake .
          cmake --build .
          for program in pkg-config shared static; do "./$program" | grep 'lock acquired'; done

  # The testbed needs Linux. On Windows it runs in WSL 1, which shares the loopback interface.
  testbed:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/rust
      - run: cargo build --profile ci -p quorlock-tests --bin quorlock-testbed
      - uses: actions/upload-artifact@v7
        with: { name: testbed, path: target/ci/quorlock-testbed, if-no-files-found: error }

  windows:
    needs: testbed
    runs-on: windows-2025
    timeout-minutes: 90
    defaults:
      run: { shell: bash }
    steps:
      - run: git config --global core.symlinks true && git config --global core.autocrlf false
      - uses: actions/checkout@v5
      - uses: ./.github/actions/rust
      - uses: actions/setup-node@v5
        with: { node-version: 26 }
      - uses: actions/setup-python@v6
        with: { python-version: "3.15" }
      - uses: actions/download-artifact@v8
        with: { name: testbed, path: target/linux }
      - uses: Vampire/setup-wsl@v7
        with: { distribution: Ubuntu-24.04, wsl-version: 1, additional-packages: redis-server python3 }
      - name: Build
        run: |
          cargo build --profile ci -p quorlock-windows-tests -p quorlock-cli
          QUORLOCK_PROFILE=ci node bindings-node/build.js
          grep -hE '^(pytest|pytest-timeout|redis)==' bindings-python/requirements-*.txt >target/requirements.txt
          MATURIN_PEP517_ARGS='--profile ci' python -m pip install ./bindings-python -r target/requirements.txt
          mkdir -p target/windows/bin && cp target/ci/{quorlock,windows-holder}.exe target/windows/bin
      # The credentials scenarios read a file that only exists inside WSL.
      - name: Run the scenarios, the command line and the exit tests
        run: |
          coproc wsl.exe python3 tests/platforms/windows/testbed_server.py target/linux/quorlock-testbed
          read -r port <&"${COPROC[0]}"
          root=$(pwd -W)
          export QUORLOCK_TESTBED_PORT=${port%$'\r'} QUORLOCK_TESTBED=$root/target/ci/testbed-relay.exe QUORLOCK_WINDOWS=$root/target/windows
          cargo test --profile ci -p quorlock-windows-tests --test scenarios -- --skip on_a_cluster:: --skip other_backends:: --skip credentials_
          python -m pytest -q bindings-python/tests/test_conformance.py -k 'test_conformance[ and not credentials_'
          node --test --test-skip-pattern=credentials_ bindings-node/tests/conformance.test.js
          python -m pytest -q -c bindings-python/pyproject.toml \
            tests/platforms/windows/test_{command_line,exit}.py -k '(test_command_line.py and not npm) or test_rust or test_python'
