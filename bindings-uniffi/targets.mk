# The drivers for the JVM (docs/jvm.md), which are the modules of pom.xml. Included by the top-level Makefile.

DRIVERS_POM := -f bindings-uniffi/pom.xml

drivers-build: kotlin-build
	$(MVN) $(DRIVERS_POM) compile

# DRIVERS_TEST_FLAGS=-Dtest=ClusterTest selects a test.
drivers-test: DRIVERS := jdbc
kotlin-drivers-test: DRIVERS := room,sqldelight
drivers-test kotlin-drivers-test: kotlin-build
	$(filter-out -q,$(MVN)) --no-transfer-progress $(DRIVERS_POM) -pl $(DRIVERS) test $(DRIVERS_TEST_FLAGS)
