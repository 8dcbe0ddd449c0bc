pluginManagement {
    repositories {
        google()
        mavenCentral()
    }
}

dependencyResolutionManagement {
    repositories {
        // `make android-package` writes this repository.
        exclusiveContent {
            forRepository { maven(File(rootDir, "../../target/android")) }
            filter { includeGroup("io.quorumlite") }
        }
        google()
        mavenCentral()
    }
}

rootProject.name = "todo"
