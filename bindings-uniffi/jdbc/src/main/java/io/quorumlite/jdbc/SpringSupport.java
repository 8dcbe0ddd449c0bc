package io.quorumlite.jdbc;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.springframework.context.ApplicationContextInitializer;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.env.MapPropertySource;

/** Sets Spring Boot's driver class wherever the URL is ours. Spring Boot finds this class in spring.factories. */
public final class SpringSupport implements ApplicationContextInitializer<ConfigurableApplicationContext> {
    @Override
    public void initialize(ConfigurableApplicationContext context) {
        // Tests add their properties after the initializers have run.
        context.addBeanFactoryPostProcessor(_ -> {
            var environment = context.getEnvironment();
            Map<String, Object> drivers = new HashMap<>();
            for (String group : List.of("spring.datasource", "spring.flyway", "spring.liquibase")) {
                if (Settings.accepts(environment.resolvePlaceholders("${" + group + ".url:}"))) {
                    drivers.put(group + ".driver-class-name", QuorumliteDriver.class.getName());
                }
            }
            environment.getPropertySources().addFirst(new MapPropertySource("quorumlite", drivers));
        });
    }
}
