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
  <artifactId>quorumlite-room</artifactId>
  <name>quorumlite-room</name>
  <description>An androidx SQLiteDriver that runs Room on Quorumlite</description>

  <properties>
    <quorumlite.module>io.quorumlite.room</quorumlite.module>
  </properties>

  <dependencies>
    <!-- Room brings the variant for its platform. -->
    <dependency>
      <groupId>androidx.sqlite</groupId>
      <artifactId>sqlite-jvm</artifactId>
      <version>2.7.1</version>
      <scope>provided</scope>
    </dependency>
    <dependency>
      <groupId>org.jetbrains.kotlin</groupId>
      <artifactId>kotlin-stdlib</artifactId>
      <version>${kotlin.version}</version>
    </dependency>
    <dependency>
      <groupId>androidx.room3</groupId>
      <artifactId>room3-runtime-jvm</artifactId>
      <version>3.0.3</version>
      <scope>test</scope>
    </dependency>
    <dependency>
      <groupId>androidx.sqlite</groupId>
      <artifactId>sqlite-bundled-jvm</artifactId>
      <version>2.7.1</version>
      <scope>test</scope>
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
