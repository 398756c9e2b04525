<?xml version="1.0" encoding="UTF-8"?>
<!--
  An application's view of the installed adapters. It has no parent, and is not a module of the build, so that Maven resolves its
  dependencies from the published POMs. TestJavaAdaptersWorkInFrameworks runs it
  with and without the profile "previous".
-->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>

  <groupId>application</groupId>
  <artifactId>frameworks</artifactId>
  <version>1</version>

  <properties>
    <maven.compiler.release>25</maven.compiler.release>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
    <frameworks>current</frameworks>
    <shedlock.version>7.12.0</shedlock.version>
    <spring-integration.version>7.2.1</spring-integration.version>
  </properties>

  <profiles>
    <profile>
      <id>previous</id>
      <properties>
        <frameworks>previous</frameworks>
        <shedlock.version>6.10.0</shedlock.version>
        <spring-integration.version>6.5.10</spring-integration.version>
      </properties>
    </profile>
  </profiles>

  <dependencies>
    <!-- The adapters come first, so that any version that they impose would win. -->
    <dependency>
      <groupId>io.github.conch-lock</groupId>
      <artifactId>conch-shedlock</artifactId>
      <version>1.9.0</version>
    </dependency>
    <dependency>
      <groupId>io.github.conch-lock</groupId>
      <artifactId>conch-spring-integration</artifactId>
      <version>1.9.0</version>
    </dependency>
    <dependency>
      <groupId>io.github.conch-lock</groupId>
      <artifactId>conch-client</artifactId>
      <version>1.9.0</version>
    </dependency>
    <dependency>
      <groupId>org.springframework.integration</groupId>
      <artifactId>spring-integration-core</artifactId>
      <version>${spring-integration.version}</version>
    </dependency>
    <dependency>
      <groupId>net.javacrumbs.shedlock</groupId>
      <artifactId>shedlock-spring</artifactId>
      <version>${shedlock.version}</version>
    </dependency>
    <dependency>
      <groupId>org.junit.jupiter</groupId>
      <artifactId>junit-jupiter</artifactId>
      <version>6.1.3</version>
      <scope>test</scope>
    </dependency>
    <!-- This is the last published version of ShedLock's test suite for providers. -->
    <dependency>
      <groupId>net.javacrumbs.shedlock</groupId>
      <artifactId>shedlock-test-support</artifactId>
      <version>6.6.1</version>
      <scope>test</scope>
    </dependency>
    <dependency>
      <groupId>io.github.conch-lock</groupId>
      <artifactId>conch-client</artifactId>
      <version>1.9.0</version>
      <type>test-jar</type>
      <scope>test</scope>
    </dependency>
  </dependencies>

  <build>
    <directory>${project.basedir}/target/${frameworks}</directory>
    <plugins>
      <plugin>
        <artifactId>maven-resources-plugin</artifactId>
        <version>3.5.0</version>
      </plugin>
      <plugin>
        <artifactId>maven-compiler-plugin</artifactId>
        <version>3.16.0</version>
        <configuration>
          <proc>none</proc>
        </configuration>
        <executions>
          <execution>
            <id>default-testCompile</id>
            <configuration>
              <compileSourceRoots>
                <root>${project.basedir}/src/test/java</root>
                <root>${project.basedir}/../shedlock/src/test/java</root>
                <root>${project.basedir}/../spring-integration/src/test/java</root>
              </compileSourceRoots>
            </configuration>
          </execution>
        </executions>
      </plugin>
      <plugin>
        <artifactId>maven-surefire-plugin</artifactId>
        <version>3.7.0</version>
        <configuration>
          <redirectTestOutputToFile>true</redirectTestOutputToFile>
          <argLine>-XX:TieredStopAtLevel=1 -XX:+UseSerialGC</argLine>
          <!-- This test is slow, and depends on no framework's version. -->
          <excludes>
            <exclude>**/ConchLockProviderTest*</exclude>
          </excludes>
          <systemPropertyVariables>
            <shedlock.version>${shedlock.version}</shedlock.version>
            <spring-integration.version>${spring-integration.version}</spring-integration.version>
          </systemPropertyVariables>
        </configuration>
      </plugin>
    </plugins>
  </build>
</project>
