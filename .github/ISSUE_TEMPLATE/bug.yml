name: Bug report
description: Something does not work as the manual says. Report a vulnerability on the Security tab instead.
body:
  - type: textarea
    id: what
    attributes:
      label: What happened, and what did you expect?
      description: Include the smallest program that shows it, if you have one. Remove passwords from everything that you paste.
    validations:
      required: true
  - type: input
    id: version
    attributes:
      label: Version of quorlock
      description: Or the commit, if you built it from a clone.
    validations:
      required: true
  - type: input
    id: language
    attributes:
      label: Language, its version, and the operating system
      placeholder: Python 3.15 on Debian 12
    validations:
      required: true
  - type: input
    id: backend
    attributes:
      label: Backend, its version, and its topology
      placeholder: Redis 8.2 with three sentinels
    validations:
      required: true
  - type: input
    id: ttl
    attributes:
      label: TTL, and other options that you have set
      placeholder: The default
  - type: textarea
    id: error
    attributes:
      label: The whole error, and quorlock's log messages
      render: text
  - type: textarea
    id: doctor
    attributes:
      label: Output of quorlock doctor
      description: >-
        Set `QUORLOCK_URL` to your program's URL, and run `quorlock doctor` with your program's options, such as `--restart-guard true`.
        The command comes with the Python and Node.js packages, and as a static binary. Its output has no password, but it does name your hosts.
      render: text
