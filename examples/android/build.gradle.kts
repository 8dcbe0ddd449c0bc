// The Android plugin's own Kotlin compiler is too old to read the library.
buildscript {
    dependencies { classpath("org.jetbrains.kotlin:kotlin-gradle-plugin:2.5.0") }
}

plugins {
    id("com.android.application") version "9.5.3"
    id("com.google.devtools.ksp") version "2.3.12"
}

android {
    namespace = "io.quorumlite.todo"
    compileSdk = 37
    defaultConfig {
        minSdk = 26
        targetSdk = 36 // From 37 on, servers on the local network need a runtime permission.
        ndk { abiFilters += listOf("arm64-v8a", "x86_64") }
        testInstrumentationRunner = "androidx.test.runner.AndroidJUnitRunner"
    }
    sourceSets.getByName("androidTest").resources.directories += "../python/todo_migrations"
    compileOptions {
        sourceCompatibility = JavaVersion.VERSION_17
        targetCompatibility = JavaVersion.VERSION_17
    }
    buildTypes {
        release {
            isMinifyEnabled = true
            proguardFiles(getDefaultProguardFile("proguard-android-optimize.txt"))
        }
    }
}

dependencies {
    implementation("io.quorumlite:quorumlite-android:0.4.0")
    implementation("io.quorumlite:quorumlite-room:0.4.0") { exclude(module = "quorumlite") }
    implementation("androidx.room3:room3-runtime:3.0.3")
    ksp("androidx.room3:room3-compiler:3.0.3")
    kspAndroidTest("androidx.room3:room3-compiler:3.0.3")
    androidTestImplementation("androidx.test:runner:1.7.0")
}
