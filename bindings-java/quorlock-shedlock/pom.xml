<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0" xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
         xsi:schemaLocation="http://maven.apache.org/POM/4.0.0 https://maven.apache.org/xsd/maven-4.0.0.xsd">
  <modelVersion>4.0.0</modelVersion>

  <parent>
    <groupId>quorlock</groupId>
    <artifactId>quorlock-parent</artifactId>
    <version>0.3.0</version>
  </parent>
  <artifactId>quorlock-shedlock</artifactId>
  <name>quorlock-shedlock</name>
  <description>ShedLock's LockProvider on quorlock</description>

  <!-- The tests are in adapter-tests. -->
  <dependencies>
    <dependency>
      <groupId>quorlock</groupId>
      <artifactId>quorlock</artifactId>
      <version>${project.version}</version>
    </dependency>
    <dependency>
      <groupId>net.javacrumbs.shedlock</groupId>
      <artifactId>shedlock-core</artifactId>
      <version>7.12.0</version>
      <scope>provided</scope>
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
