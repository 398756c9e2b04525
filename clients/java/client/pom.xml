<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>

  <parent>
    <groupId>io.github.conch-lock</groupId>
    <artifactId>conch-parent</artifactId>
    <version>1.9.0</version>
  </parent>
  <artifactId>conch-client</artifactId>
  <name>Conch client</name>

  <properties>
    <module.name>io.github.conchlock.conch</module.name>
    <messages.directory>${project.build.directory}/generated-sources/messages</messages.directory>
  </properties>

  <build>
    <plugins>
      <!-- Generates the classes of the messages from the protocol. -->
      <plugin>
        <artifactId>maven-antrun-plugin</artifactId>
        <version>3.2.0</version>
        <executions>
          <execution>
            <phase>generate-sources</phase>
            <goals>
              <goal>run</goal>
            </goals>
            <configuration>
              <target>
                <exec executable="${java.home}/bin/java" dir="${project.basedir}" failonerror="true">
                  <arg line="-XX:TieredStopAtLevel=1 -XX:+UseSerialGC src/generator/Generator.java"/>
                  <arg line="../../../api/conch.proto src/generator/operations.txt"/>
                  <arg value="${messages.directory}"/>
                </exec>
              </target>
            </configuration>
          </execution>
        </executions>
      </plugin>
      <plugin>
        <groupId>org.codehaus.mojo</groupId>
        <artifactId>build-helper-maven-plugin</artifactId>
        <version>3.9.1</version>
        <executions>
          <execution>
            <goals>
              <goal>add-source</goal>
            </goals>
            <configuration>
              <sources>
                <source>${messages.directory}</source>
              </sources>
            </configuration>
          </execution>
        </executions>
      </plugin>
      <!-- The tests run on the class path, as most applications do. -->
      <plugin>
        <artifactId>maven-surefire-plugin</artifactId>
        <configuration>
          <useModulePath>false</useModulePath>
        </configuration>
      </plugin>
      <plugin>
        <artifactId>maven-checkstyle-plugin</artifactId>
        <configuration>
          <sourceDirectories combine.children="append">
            <sourceDirectory>${project.basedir}/src/generator</sourceDirectory>
          </sourceDirectories>
          <!-- Checkstyle cannot parse a module declaration. -->
          <excludes>module-info.java</excludes>
        </configuration>
      </plugin>
      <plugin>
        <groupId>org.codehaus.mojo</groupId>
        <artifactId>flatten-maven-plugin</artifactId>
        <configuration>
          <pomElements>
            <dependencies>remove</dependencies>
          </pomElements>
        </configuration>
      </plugin>
      <!-- The tests of the adapters use TestNode. -->
      <plugin>
        <artifactId>maven-jar-plugin</artifactId>
        <executions>
          <execution>
            <goals>
              <goal>test-jar</goal>
            </goals>
          </execution>
        </executions>
      </plugin>
    </plugins>
  </build>
</project>
