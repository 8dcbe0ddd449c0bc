// Selects and loads the native library for this process.

package io.quorumlite

import com.sun.jna.Native
import com.sun.jna.Platform
import io.quorumlite.ffi.uniffiEnsureInitialized
import java.io.File
import java.io.FileInputStream
import java.io.IOException

/** The system property that overrides the jar's library. */
private const val LIBRARY_PROPERTY = "quorumlite.library"

/** The system property from which the generated code reads the library path. */
private const val UNIFFI_LIBRARY_PROPERTY = "uniffi.component.quorumlite_uniffi.libraryOverride"

/**
 * The name under which SQLite finds the library that is loaded. Another copy would not have this process's nodes.
 * Android finds it by its file name.
 */
internal var extensionPath = "libquorumlite_uniffi.so"
    private set

/** Never closed: [extensionPath] may name its descriptor. */
private var openLibrary: FileInputStream? = null

private val GLIBC = Regex("""/libc(\.so\.6|-2\.[0-9]+\.so)( \(deleted\))?$""", RegexOption.MULTILINE)

/**
 * The platform's name in the jar. JNA's [prefix] is the same for glibc and musl, and both may be
 * installed, so the process's memory [maps] decide. Without maps, glibc is assumed.
 */
internal fun platform(prefix: String, maps: String?): String =
    if (prefix.startsWith("linux-") && maps != null && !GLIBC.containsMatchIn(maps)) "$prefix-musl" else prefix

/** The resource path of the library for [platform], as written by scripts/place.sh. */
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
            "this jar of Quorumlite has no native library for $platform ($resource). Build $name on that platform, from " +
                "Quorumlite's sources (cargo build --release -p quorumlite-uniffi), and start the JVM with " +
                "-D$LIBRARY_PROPERTY=/path/to/$name"
        )
    }
    return resource
}

/** Loads the native library, or throws an [UnsatisfiedLinkError] that says what to do. */
internal fun loadLibrary() {
    val customPath = System.getProperty(LIBRARY_PROPERTY)
    when {
        customPath != null -> load(File(customPath), "-D$LIBRARY_PROPERTY must name a library of this version, built for this machine")
        // On Android the library is in the application's jniLibs.
        Platform.isAndroid() -> {
            exportTemporaryFolder()
            uniffiEnsureInitialized()
            System.loadLibrary("quorumlite_uniffi")
        }
        else -> loadFromJar(libraryResource(platform(Platform.RESOURCE_PREFIX, memoryMaps())))
    }
}

/**
 * In-memory nodes need TMPDIR. Older versions of Android name the application's cache folder only in
 * `java.io.tmpdir`. If this fails, opening such a node says what to do.
 */
private fun exportTemporaryFolder() {
    val _ = runCatching {
        Class.forName("android.system.Os")
            .getMethod("setenv", String::class.java, String::class.java, Boolean::class.javaPrimitiveType)
            .invoke(null, "TMPDIR", System.getProperty("java.io.tmpdir"), false)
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
    val hint = "if its folder is read-only or mounted noexec, name another one with -Djna.tmpdir"
    // JNA first loads a library of its own, from the same folder.
    val loader = Node::class.java.classLoader
    val file = withHint("A native library", hint) { Native.extractFromResourcePath(resource, loader) }
    try {
        load(file, hint)
        // Other systems find a loaded library by its path even after it is deleted. musl opens the file first.
        if ("-musl/" in resource) {
            openLibrary = FileInputStream(file)
            File("/proc/self/fd").listFiles()?.find { it.canonicalPath == extensionPath }?.let { extensionPath = it.path }
        }
    } finally {
        // Delete now, as a killed process cannot. Windows cannot delete a loaded library: the
        // marker file makes JNA delete it at a later start.
        if (isCopy && !file.delete()) {
            val _ = runCatching { File("$file.x").createNewFile() }
        }
    }
}

private fun load(file: File, hint: String) {
    extensionPath = file.canonicalPath
    System.setProperty(UNIFFI_LIBRARY_PROPERTY, extensionPath)
    try {
        withHint("Quorumlite's native library $file", hint) {
            uniffiEnsureInitialized()
            // The same file is mapped only once, so JNA and JNI share the library's state.
            System.load(extensionPath)
        }
    } finally {
        System.clearProperty(UNIFFI_LIBRARY_PROPERTY)
    }
}

private fun <T> withHint(library: String, hint: String, load: () -> T): T =
    try {
        load()
    } catch (e: Throwable) {
        if (e !is LinkageError && e !is IOException) throw e
        val reason = e.message ?: e.cause?.message
        throw UnsatisfiedLinkError("$library could not be loaded; $hint. $reason").initCause(e)
    }
