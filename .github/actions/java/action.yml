name: java
description: Installs the JDK and Maven that the build requires. The runners' defaults are older.
runs:
  using: composite
  steps:
    - uses: actions/setup-java@v5
      with: { distribution: temurin, java-version: 25 }
    - shell: bash
      env: { VERSION: 3.10.3 }
      run: |
        cd "$RUNNER_TEMP"
        mvn --batch-mode --quiet dependency:copy "-Dartifact=org.apache.maven:apache-maven:$VERSION:tar.gz:bin" -DoutputDirectory=.
        tar -xzf "apache-maven-$VERSION-bin.tar.gz"
        echo "$PWD/apache-maven-$VERSION/bin" >>"$GITHUB_PATH"
