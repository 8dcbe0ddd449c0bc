package io.quorumlite.jdbc;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.quorumlite.ErrorCode;
import java.net.URLEncoder;
import java.sql.SQLException;
import java.sql.SQLNonTransientConnectionException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Properties;
import java.util.TreeMap;
import java.util.regex.Pattern;

/** A URL and its properties, divided into the node's options, the driver's options and PRAGMAs. */
final class Settings {
    static final String PREFIX = "jdbc:quorumlite:";
    /** jOOQ selects its dialect by finding {@code :sqlite:} in the URL that a connection reports. */
    private static final String REPORTED_PREFIX = PREFIX + "sqlite:";

    static final List<String> DRIVER_OPTIONS = List.of(
            "date_class", "date_precision", "date_string_format", "transaction_mode", "open_mode", "mode", "cache",
            "jdbc.explicit_readonly", "jdbc.get_generated_keys");
    static final List<String> PRAGMAS = List.of(
            "busy_timeout", "application_id", "automatic_index", "cache_size", "cache_spill", "case_sensitive_like",
            "count_changes", "defer_foreign_keys", "foreign_keys", "full_column_names", "incremental_vacuum",
            "journal_mode", "journal_size_limit", "legacy_alter_table", "locking_mode", "max_page_count", "mmap_size",
            "read_uncommitted", "recursive_triggers", "reverse_unordered_selects", "secure_delete",
            "short_column_names", "synchronous", "temp_store", "user_version", "wal_autocheckpoint");
    /** sqlite-jdbc's options for things that the node decides. */
    private static final Pattern IGNORED = Pattern.compile(
            "limit_\\w+|shared_cache|enable_load_extension|default_cache_size|empty_result_callback|encoding|fullsync"
                    + "|legacy_file_format|page_size|temp_store_directory|hexkey_mode|user|password");

    /** The URL for the core. It may contain secrets. */
    final String nodeUrl;
    /** The URL without options, which tools print. */
    final String reportedUrl;
    final List<String> pragmas = new ArrayList<>();
    final Dates dates;
    final String begin;
    final boolean readOnly;
    final boolean explicitReadOnly;
    final boolean generatedKeys;

    private final Map<String, String> options = new HashMap<>(Map.of("busy_timeout", "3000"));

    static boolean accepts(String url) {
        return url != null && url.regionMatches(true, 0, PREFIX, 0, PREFIX.length());
    }

    Settings(String url, Properties properties) throws SQLException {
        if (!accepts(url)) throw invalid("the URL must start with " + PREFIX);
        String[] parts = url.substring((url.startsWith(REPORTED_PREFIX) ? REPORTED_PREFIX : PREFIX).length()).split("\\?", 2);
        List<String> nodeOptions = new ArrayList<>();
        for (String pair : parts.length == 2 ? parts[1].split("&") : new String[0]) {
            String[] option = pair.split("=", 2);
            // The core rejects unknown names.
            if (!take(option[0], option.length == 2 ? option[1] : "")) nodeOptions.add(pair);
        }
        // Tools pass properties of their own, so unknown ones are not errors.
        flatten(properties).forEach((name, value) -> {
            if (!take(name, value) && !value.isEmpty() && Generated.NODE_OPTIONS.contains(name)) {
                nodeOptions.removeIf(pair -> pair.startsWith(name + "="));
                nodeOptions.add(name + "=" + URLEncoder.encode(value, UTF_8));
            }
        });

        String mode = choice("mode", "rwc", "rw", "ro", "memory");
        String directory = parts[0].startsWith("file:") ? parts[0].substring("file:".length()) : parts[0];
        if (directory.startsWith(":resource:")) throw invalid("copy the resource to a file, and name that in import_file");
        if (mode.equals("memory") || directory.isEmpty() || directory.equals(":memory:")) {
            boolean shared = choice("cache", "private", "shared").equals("shared");
            directory = shared ? "file:" + directory + "%3Fmode=memory&cache=shared" : ":memory:";
        }
        nodeUrl = "quorumlite:" + directory + "?" + String.join("&", nodeOptions);
        reportedUrl = REPORTED_PREFIX + parts[0];

        begin = "BEGIN " + choice("transaction_mode", "deferred", "immediate", "exclusive", "concurrent");
        explicitReadOnly = choice("jdbc.explicit_readonly", "false", "true").equals("true");
        generatedKeys = choice("jdbc.get_generated_keys", "true", "false").equals("true");
        try {
            // The lowest bit is SQLITE_OPEN_READONLY.
            readOnly = mode.equals("ro") || (Integer.parseInt(options.getOrDefault("open_mode", "0")) & 1) != 0;
            dates = new Dates(
                    choice("date_class", "integer", "text", "real"),
                    choice("date_precision", "milliseconds", "seconds").equals("seconds") ? 1000 : 1,
                    options.get("date_string_format"));
        } catch (IllegalArgumentException e) {
            throw invalid("open_mode or date_string_format is invalid: " + e.getMessage());
        }
        for (String name : PRAGMAS) {
            if (options.containsKey(name)) pragmas.add("PRAGMA " + name + " = " + options.get(name));
        }
        if (readOnly) pragmas.add("PRAGMA query_only = true");
    }

    /** Includes the defaults, and the values that are not strings. */
    private static Map<String, String> flatten(Properties properties) {
        Map<String, String> all = new TreeMap<>();
        if (properties != null) {
            properties.stringPropertyNames().forEach(name -> all.put(name, properties.getProperty(name)));
            properties.forEach((name, value) -> all.put(name.toString(), value.toString()));
        }
        return all;
    }

    /** Stores one of sqlite-jdbc's options, or returns false. */
    private boolean take(String key, String value) {
        String name = key.trim().toLowerCase(Locale.ROOT);
        boolean known = DRIVER_OPTIONS.contains(name) || PRAGMAS.contains(name) || IGNORED.matcher(name).matches();
        if (known && !value.isBlank()) options.put(name, value.trim());
        return known;
    }

    /** The first of the choices is the default. */
    private String choice(String name, String... choices) throws SQLException {
        String value = options.getOrDefault(name, choices[0]).toLowerCase(Locale.ROOT);
        if (!Arrays.asList(choices).contains(value)) throw invalid(name + " must be one of " + String.join(", ", choices));
        return value;
    }

    private static SQLException invalid(String message) {
        return new SQLNonTransientConnectionException("[" + ErrorCode.CONFIG_URL + "] " + message, "08001");
    }
}
