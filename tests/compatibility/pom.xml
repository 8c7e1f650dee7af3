<?xml version="1.0" encoding="UTF-8"?>
<!-- The tool that test_java.py runs. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>

  <groupId>quorlock</groupId>
  <artifactId>compatibility-tools</artifactId>
  <version>0</version>

  <dependencies>
    <dependency>
      <groupId>com.github.siom79.japicmp</groupId>
      <artifactId>japicmp</artifactId>
      <version>1.1.0</version>
    </dependency>
  </dependencies>
</project>
