<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>

  <parent>
    <groupId>io.github.conch-lock</groupId>
    <artifactId>conch-parent</artifactId>
    <version>1.9.0</version>
  </parent>
  <artifactId>conch-shedlock</artifactId>
  <name>Conch for ShedLock</name>

  <properties>
    <module.name>io.github.conchlock.conch.shedlock</module.name>
  </properties>

  <dependencies>
    <dependency>
      <groupId>${project.groupId}</groupId>
      <artifactId>conch-client</artifactId>
      <version>${project.version}</version>
    </dependency>
    <!-- The application chooses the version. Compiling with the older major version keeps the jar usable with both. -->
    <dependency>
      <groupId>net.javacrumbs.shedlock</groupId>
      <artifactId>shedlock-core</artifactId>
      <version>6.6.1</version>
      <scope>provided</scope>
    </dependency>
    <dependency>
      <groupId>net.javacrumbs.shedlock</groupId>
      <artifactId>shedlock-test-support</artifactId>
      <version>6.6.1</version>
      <scope>test</scope>
    </dependency>
    <dependency>
      <groupId>${project.groupId}</groupId>
      <artifactId>conch-client</artifactId>
      <version>${project.version}</version>
      <type>test-jar</type>
      <scope>test</scope>
    </dependency>
  </dependencies>
</project>
