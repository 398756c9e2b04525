<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>

  <parent>
    <groupId>io.github.conch-lock</groupId>
    <artifactId>conch-parent</artifactId>
    <version>1.3.0</version>
  </parent>
  <artifactId>conch-client</artifactId>
  <name>Conch client</name>

  <properties>
    <module.name>io.github.conchlock.conch</module.name>
    <protobuf.version>4.36.2</protobuf.version>
  </properties>

  <dependencies>
    <!-- The jar contains a relocated copy. "optional" keeps the original out of the other modules. -->
    <dependency>
      <groupId>com.google.protobuf</groupId>
      <artifactId>protobuf-javalite</artifactId>
      <version>${protobuf.version}</version>
      <optional>true</optional>
    </dependency>
  </dependencies>

  <build>
    <plugins>
      <!-- Adds the Java options to a copy of the protocol. In Java, the fields state and state_bytes would have the same getter. -->
      <plugin>
        <artifactId>maven-antrun-plugin</artifactId>
        <version>3.1.0</version>
        <executions>
          <execution>
            <phase>initialize</phase>
            <goals>
              <goal>run</goal>
            </goals>
            <configuration>
              <target>
                <copy file="${project.basedir}/../../../api/conch.proto" todir="${project.build.directory}/proto" encoding="UTF-8">
                  <filterchain>
                    <replacestring from=" state_bytes =" to=" state_size ="/>
                    <replacestring from="option go_package"
                        to='option java_multiple_files = true; option java_package = "${module.name}.internal.api"; option go_package'/>
                  </filterchain>
                </copy>
              </target>
            </configuration>
          </execution>
        </executions>
      </plugin>
      <plugin>
        <groupId>io.github.ascopes</groupId>
        <artifactId>protobuf-maven-plugin</artifactId>
        <version>3.10.3</version>
        <configuration>
          <protocVersion>${protobuf.version}</protocVersion>
          <liteOnly>true</liteOnly>
          <ignoreProjectDependencies>true</ignoreProjectDependencies>
          <sourceDirectories>
            <sourceDirectory>${project.build.directory}/proto</sourceDirectory>
          </sourceDirectories>
        </configuration>
        <executions>
          <execution>
            <goals>
              <goal>generate</goal>
            </goals>
          </execution>
        </executions>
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
      <plugin>
        <artifactId>maven-shade-plugin</artifactId>
        <version>3.6.1</version>
        <configuration>
          <createDependencyReducedPom>false</createDependencyReducedPom>
          <relocations>
            <relocation>
              <pattern>com.google.protobuf</pattern>
              <shadedPattern>io.github.conchlock.conch.internal.protobuf</shadedPattern>
            </relocation>
          </relocations>
          <filters>
            <filter>
              <artifact>com.google.protobuf:*</artifact>
              <includes>
                <include>com/google/protobuf/**/*.class</include>
              </includes>
            </filter>
          </filters>
        </configuration>
        <executions>
          <execution>
            <goals>
              <goal>shade</goal>
            </goals>
          </execution>
        </executions>
      </plugin>
      <!-- Protobuf needs jdk.unsupported, which an automatic module cannot require. Shading would drop the descriptor, so it comes last. -->
      <plugin>
        <groupId>org.moditect</groupId>
        <artifactId>moditect-maven-plugin</artifactId>
        <version>1.2.2.Final</version>
        <configuration>
          <overwriteExistingFiles>true</overwriteExistingFiles>
          <module>
            <moduleInfoSource>
              module ${module.name} {
                requires java.logging;
                requires jdk.unsupported;
                exports ${module.name};
              }
            </moduleInfoSource>
          </module>
        </configuration>
        <executions>
          <execution>
            <phase>package</phase>
            <goals>
              <goal>add-module-info</goal>
            </goals>
          </execution>
        </executions>
      </plugin>
    </plugins>
  </build>
</project>
