<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>shardstream.clients</groupId>
    <artifactId>clients</artifactId>
    <version>1</version>
  </parent>
  <artifactId>kcl3</artifactId>
  <build>
    <plugins>
      <plugin><groupId>org.codehaus.mojo</groupId><artifactId>build-helper-maven-plugin</artifactId></plugin>
      <plugin>
        <!-- The test of the migration to one table starts with this version. -->
        <artifactId>maven-dependency-plugin</artifactId>
        <executions>
          <execution>
            <id>previous</id>
            <goals><goal>copy</goal></goals>
            <configuration>
              <artifact>software.amazon.kinesis:amazon-kinesis-client:3.4.2</artifact>
              <outputDirectory>${project.build.directory}/previous</outputDirectory>
            </configuration>
          </execution>
        </executions>
      </plugin>
    </plugins>
  </build>

  <dependencies>
    <dependency>
      <groupId>software.amazon.kinesis</groupId>
      <artifactId>amazon-kinesis-client</artifactId>
      <version>3.5.4</version>
    </dependency>
    <dependency>
      <groupId>org.slf4j</groupId>
      <artifactId>slf4j-simple</artifactId>
      <version>${slf4j.version}</version>
      <scope>runtime</scope>
    </dependency>
  </dependencies>
</project>
