<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0" xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
         xsi:schemaLocation="http://maven.apache.org/POM/4.0.0 https://maven.apache.org/xsd/maven-4.0.0.xsd">
  <modelVersion>4.0.0</modelVersion>

  <groupId>quorlock</groupId>
  <artifactId>quorlock-parent</artifactId>
  <version>0.3.0</version>
  <packaging>pom</packaging>
  <name>quorlock-parent</name>
  <description>Distributed locks with fencing tokens, fair waiting and automatic renewal</description>

  <licenses>
    <license><name>MIT</name><url>https://opensource.org/license/mit</url></license>
    <license><name>Apache-2.0</name><url>https://www.apache.org/licenses/LICENSE-2.0.txt</url></license>
  </licenses>

  <modules>
    <module>quorlock</module>
    <module>quorlock-locks</module>
    <module>quorlock-spring-integration</module>
    <module>quorlock-shedlock</module>
    <module>quorlock-spring-boot-starter</module>
  </modules>

  <properties>
    <maven.compiler.release>25</maven.compiler.release>
    <maven.compiler.failOnWarning>true</maven.compiler.failOnWarning>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
    <project.build.outputTimestamp>2026-01-01T00:00:00Z</project.build.outputTimestamp>
    <!-- The oldest and the newest Spring Boot. The starter compiles for the first, and is tested on both. -->
    <spring-boot-3.version>3.5.16</spring-boot-3.version>
    <spring-boot-4.version>4.2.1</spring-boot-4.version>
    <junit.version>6.1.3</junit.version>
    <!-- The checkout. Every module is one level below this file. -->
    <quorlock.root>${project.basedir}/../..</quorlock.root>
    <quorlock.profile>ci</quorlock.profile>
    <!-- The native libraries to pack, one folder for each platform. `make jar` fills it. -->
    <quorlock.natives>${quorlock.root}/target/java/natives/${quorlock.profile}</quorlock.natives>
  </properties>

  <dependencies>
    <!-- Only annotations, which need not be present at run time. -->
    <dependency>
      <groupId>org.jspecify</groupId>
      <artifactId>jspecify</artifactId>
      <version>1.0.1</version>
      <scope>provided</scope>
    </dependency>
  </dependencies>

  <build>
    <directory>${quorlock.root}/target/java/build/${project.artifactId}</directory>
    <pluginManagement>
      <plugins>
        <plugin>
          <artifactId>maven-resources-plugin</artifactId>
          <version>3.5.0</version>
        </plugin>
        <plugin>
          <artifactId>maven-compiler-plugin</artifactId>
          <version>3.16.0</version>
          <configuration>
            <showWarnings>true</showWarnings>
            <compilerArgs>
              <!-- "exports" wants the nullness annotations to be a transitive requirement, which every user would then need. -->
              <arg>-Xlint:all,-exports</arg>
              <arg>-Xdoclint:all,-missing</arg>
            </compilerArgs>
          </configuration>
        </plugin>
        <plugin>
          <artifactId>maven-surefire-plugin</artifactId>
          <version>3.7.0</version>
          <configuration>
            <argLine>--enable-native-access=ALL-UNNAMED</argLine>
            <systemPropertyVariables>
              <quorlock.root>${quorlock.root}</quorlock.root>
            </systemPropertyVariables>
          </configuration>
        </plugin>
        <plugin>
          <artifactId>maven-jar-plugin</artifactId>
          <version>3.5.1</version>
        </plugin>
        <plugin>
          <artifactId>maven-install-plugin</artifactId>
          <version>3.2.0</version>
        </plugin>
        <plugin>
          <artifactId>maven-source-plugin</artifactId>
          <version>3.5.0</version>
          <configuration>
            <!-- The resources include the native libraries. -->
            <excludeResources>true</excludeResources>
          </configuration>
        </plugin>
        <plugin>
          <artifactId>maven-javadoc-plugin</artifactId>
          <version>3.12.0</version>
          <configuration>
            <doclint>all,-missing</doclint>
            <failOnWarnings>true</failOnWarnings>
          </configuration>
        </plugin>
      </plugins>
    </pluginManagement>
  </build>

  <profiles>
    <!-- The jars' own modules have no tests, so a bare `mvn test` would pass silently. Selecting another profile turns this one off. -->
    <profile>
      <id>no-tests</id>
      <activation>
        <activeByDefault>true</activeByDefault>
      </activation>
      <build>
        <plugins>
          <plugin>
            <artifactId>maven-antrun-plugin</artifactId>
            <version>3.2.0</version>
            <executions>
              <execution>
                <phase>test</phase>
                <goals>
                  <goal>run</goal>
                </goals>
                <configuration>
                  <target>
                    <echo level="info">No test has run: they need the native library and real servers. In the repository's root, run: make test-java-fast</echo>
                  </target>
                </configuration>
              </execution>
            </executions>
          </plugin>
        </plugins>
      </build>
    </profile>
    <!-- The modules that only test. A build of the jars does not need their dependencies. -->
    <profile>
      <id>tests</id>
      <modules>
        <module>testbed</module>
        <module>tests</module>
        <module>conformance</module>
        <module>adapter-tests</module>
        <module>starter-tests</module>
        <module>data-source-tests</module>
        <module>kotlin-tests</module>
        <module>reactive-tests</module>
      </modules>
    </profile>
    <!-- Error Prone checks all code, and NullAway the nullness annotations of the main code. -->
    <profile>
      <id>lint</id>
      <build>
        <directory>${quorlock.root}/target/java/lint/${project.artifactId}</directory>
        <plugins>
          <plugin>
            <artifactId>maven-compiler-plugin</artifactId>
            <configuration>
              <compilerArgs combine.children="append">
                <arg>-XDcompilePolicy=simple</arg>
                <arg>--should-stop=ifError=FLOW</arg>
                <arg>-Xplugin:ErrorProne -XepOpt:NullAway:OnlyNullMarked=true</arg>
              </compilerArgs>
              <annotationProcessorPaths>
                <path>
                  <groupId>com.google.errorprone</groupId>
                  <artifactId>error_prone_core</artifactId>
                  <version>2.54.0</version>
                </path>
                <path>
                  <groupId>com.uber.nullaway</groupId>
                  <artifactId>nullaway</artifactId>
                  <version>0.14.4</version>
                </path>
              </annotationProcessorPaths>
            </configuration>
          </plugin>
        </plugins>
      </build>
    </profile>
  </profiles>
</project>
