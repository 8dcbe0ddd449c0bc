plugins {
    id("com.android.application") version "8.13.0"
    kotlin("android") version "2.2.20"
}

android {
    namespace = "io.quorumlite.todo"
    compileSdk = 35
    defaultConfig {
        minSdk = 26
        targetSdk = 35
        ndk { abiFilters += listOf("arm64-v8a", "x86_64") }
        testInstrumentationRunner = "androidx.test.runner.AndroidJUnitRunner"
    }
    buildTypes {
        release {
            isMinifyEnabled = true
            proguardFiles(getDefaultProguardFile("proguard-android-optimize.txt"))
        }
    }
}

kotlin { jvmToolchain(17) }

dependencies {
    implementation("io.quorumlite:quorumlite-android:0.4.0")
    androidTestImplementation("androidx.test:runner:1.6.2")
}
