// Which of the jar's native libraries fits this process, and loading it.

package io.quorumlite

import com.sun.jna.Native
import com.sun.jna.Platform
import io.quorumlite.ffi.uniffiEnsureInitialized
import java.io.File
import java.io.IOException

/** The system property that names a library in place of the jar's. */
private const val OWN_LIBRARY = "quorumlite.library"

/** Where the generated code asks which library to load. */
private const val GENERATED_LIBRARY = "uniffi.component.quorumlite_uniffi.libraryOverride"

private val GLIBC = Regex("""/libc(\.so\.6|-2\.[0-9]+\.so)( \(deleted\))?$""", RegexOption.MULTILINE)

/**
 * The name of a platform in the jar: JNA's [prefix], which is the same for both C libraries of Linux. Which one this
 * process runs on shows in its memory [maps]; that a machine has the files of one says nothing. Without maps: glibc.
 */
internal fun platform(prefix: String, maps: String?): String =
    if (prefix.startsWith("linux-") && maps != null && !GLIBC.containsMatchIn(maps)) "$prefix-musl" else prefix

/** The resource that is the library of [platform]; scripts/place.sh has put it there. */
internal fun libraryResource(platform: String): String {
    val name =
        when (platform.substringBefore('-')) {
            "win32" -> "quorumlite_uniffi.dll"
            "darwin" -> "libquorumlite_uniffi.dylib"
            else -> "libquorumlite_uniffi.so"
        }
    val resource = "/io/quorumlite/native/$platform/$name"
    if (Node::class.java.getResource(resource) == null) {
        throw UnsatisfiedLinkError(
            "this jar of Quorumlite has no native library for $platform ($resource). Build $name on such a machine, in " +
                "Quorumlite's sources (cargo build --release -p quorumlite-uniffi), and start the JVM with " +
                "-D$OWN_LIBRARY=/path/to/$name"
        )
    }
    return resource
}

/** Loads the native library, or throws an [UnsatisfiedLinkError] that says what to do. */
internal fun loadLibrary() {
    val own = System.getProperty(OWN_LIBRARY)
    when {
        own != null -> load(File(own), "-D$OWN_LIBRARY must name a library of this version, built for this machine")
        // There it is among the application's jniLibs.
        Platform.isAndroid() -> uniffiEnsureInitialized()
        else -> loadFromJar(libraryResource(platform(Platform.RESOURCE_PREFIX, memoryMaps())))
    }
}

private fun memoryMaps(): String? =
    try {
        if (Platform.isLinux()) File("/proc/self/maps").readText(Charsets.ISO_8859_1) else null
    } catch (_: IOException) {
        null
    }

private fun loadFromJar(resource: String) {
    val isCopy = Node::class.java.getResource(resource)?.protocol != "file"
    val advice = "where its folder is read-only or allows no programs (noexec), name another one with -Djna.tmpdir"
    // JNA first loads a library of its own, from the same folder.
    val loader = Node::class.java.classLoader
    val file = advising("A native library", advice) { Native.extractFromResourcePath(resource, loader) }
    try {
        load(file, advice)
    } finally {
        // Now, since a process that is killed cleans nothing up. Windows deletes no library that is loaded: JNA does
        // at a later start, where it finds this mark.
        if (isCopy && !file.delete()) runCatching { File("$file.x").createNewFile() }
    }
}

private fun load(file: File, advice: String) {
    System.setProperty(GENERATED_LIBRARY, file.absolutePath)
    try {
        advising("Quorumlite's native library $file", advice) { uniffiEnsureInitialized() }
    } finally {
        System.clearProperty(GENERATED_LIBRARY)
    }
}

private fun <T> advising(library: String, advice: String, load: () -> T): T =
    try {
        load()
    } catch (e: Throwable) {
        if (e !is LinkageError && e !is IOException) throw e
        val why = e.message ?: e.cause?.message
        throw UnsatisfiedLinkError("$library could not be loaded; $advice. $why").initCause(e)
    }
