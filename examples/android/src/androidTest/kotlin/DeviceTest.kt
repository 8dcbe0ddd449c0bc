package io.quorumlite.todo

import androidx.test.platform.app.InstrumentationRegistry
import io.quorumlite.ffi.buildFingerprint
import org.junit.Assert.assertEquals
import org.junit.Assume.assumeTrue
import org.junit.Test

class DeviceTest {
    /** The release workflow passes the fingerprint of its Linux build. */
    @Test
    fun fingerprintEqualsThatOfServers() {
        val expected = InstrumentationRegistry.getArguments().getString("fingerprint")
        assumeTrue(expected != null)
        assertEquals(expected, buildFingerprint())
    }
}
