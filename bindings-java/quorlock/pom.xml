<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0" xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
         xsi:schemaLocation="http://maven.apache.org/POM/4.0.0 https://maven.apache.org/xsd/maven-4.0.0.xsd">
  <modelVersion>4.0.0</modelVersion>

  <parent>
    <groupId>quorlock</groupId>
    <artifactId>quorlock-parent</artifactId>
    <version>0.3.0</version>
  </parent>
  <artifactId>quorlock</artifactId>
  <name>quorlock</name>
  <description>Distributed locks with fencing tokens, fair waiting and automatic renewal</description>

  <build>
    <resources>
      <resource>
        <directory>${quorlock.natives}</directory>
        <targetPath>quorlock/native</targetPath>
      </resource>
      <resource>
        <directory>${quorlock.root}</directory>
        <targetPath>META-INF</targetPath>
        <includes>
          <include>LICENSE-*</include>
        </includes>
      </resource>
    </resources>
  </build>
</project>
