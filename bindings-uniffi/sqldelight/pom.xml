<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0"
         xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
         xsi:schemaLocation="http://maven.apache.org/POM/4.0.0 http://maven.apache.org/xsd/maven-4.0.0.xsd">
  <modelVersion>4.0.0</modelVersion>

  <parent>
    <groupId>io.quorumlite</groupId>
    <artifactId>quorumlite-drivers</artifactId>
    <version>0.4.0</version>
  </parent>
  <artifactId>quorumlite-sqldelight</artifactId>
  <name>quorumlite-sqldelight</name>
  <description>A SQLDelight driver for Quorumlite</description>

  <properties>
    <quorumlite.module>io.quorumlite.sqldelight</quorumlite.module>
  </properties>

  <dependencies>
    <dependency>
      <groupId>app.cash.sqldelight</groupId>
      <artifactId>runtime-jvm</artifactId>
      <version>2.4.1</version>
    </dependency>
    <dependency>
      <groupId>org.jetbrains.kotlin</groupId>
      <artifactId>kotlin-stdlib</artifactId>
      <version>${kotlin.version}</version>
    </dependency>
  </dependencies>

  <build>
    <sourceDirectory>src/main/kotlin</sourceDirectory>
    <testSourceDirectory>src/test/kotlin</testSourceDirectory>
    <plugins>
      <plugin>
        <groupId>org.jetbrains.kotlin</groupId>
        <artifactId>kotlin-maven-plugin</artifactId>
      </plugin>
    </plugins>
  </build>
</project>
