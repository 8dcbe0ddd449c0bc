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
  <artifactId>quorumlite-jdbc</artifactId>
  <name>quorumlite-jdbc</name>
  <description>Runs sqlite-jdbc on a Quorumlite node</description>

  <properties>
    <quorumlite.module>io.quorumlite.jdbc</quorumlite.module>
  </properties>

  <dependencies>
    <dependency>
      <groupId>org.xerial</groupId>
      <artifactId>sqlite-jdbc</artifactId>
      <version>3.55.0.0</version>
    </dependency>
    <!-- For the classes that these two load as plugins. Applications do not inherit them. -->
    <dependency>
      <groupId>org.flywaydb</groupId>
      <artifactId>flyway-core</artifactId>
      <version>13.15.0</version>
      <scope>provided</scope>
    </dependency>
    <dependency>
      <groupId>org.springframework</groupId>
      <artifactId>spring-context</artifactId>
      <version>7.1.1</version>
      <scope>provided</scope>
    </dependency>
  </dependencies>
</project>
