<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0" xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
         xsi:schemaLocation="http://maven.apache.org/POM/4.0.0 https://maven.apache.org/xsd/maven-4.0.0.xsd">
  <modelVersion>4.0.0</modelVersion>

  <parent>
    <groupId>quorlock</groupId>
    <artifactId>quorlock-parent</artifactId>
    <version>0.3.0</version>
  </parent>
  <artifactId>quorlock-locks</artifactId>
  <name>quorlock-locks</name>
  <description>A reentrant java.util.concurrent.locks.Lock on quorlock</description>

  <!-- The tests are in adapter-tests. -->
  <dependencies>
    <dependency>
      <groupId>quorlock</groupId>
      <artifactId>quorlock</artifactId>
      <version>${project.version}</version>
    </dependency>
  </dependencies>

  <build>
    <resources>
      <resource>
        <directory>${quorlock.root}</directory>
        <targetPath>META-INF</targetPath>
        <includes>
          <include>LICENSE-APACHE</include>
          <include>LICENSE-MIT</include>
        </includes>
      </resource>
    </resources>
  </build>
</project>
