package io.quorumlite.jdbc;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.quorumlite.ErrorCode;
import java.net.URLEncoder;
import java.sql.SQLException;
import java.sql.SQLNonTransientConnectionException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.Properties;
import java.util.regex.Pattern;
import org.sqlite.SQLiteConfig.Pragma;
import org.sqlite.SQLiteOpenMode;

/** A URL and its properties, divided into the options of the node and those of sqlite-jdbc. */
final class Settings {
    static final String PREFIX = "jdbc:quorumlite:";

    /** The options that sqlite-jdbc needs when it opens the file. It applies the others afterwards. */
    private static final Pattern OPENING =
            Pattern.compile("open_mode|shared_cache|enable_load_extension|busy_timeout|transaction_mode|date_.+|jdbc\\..+");

    /** The URL for the core. It may contain secrets. */
    final String nodeUrl;
    final Properties sqlite = new Properties();

    static boolean accepts(String url) {
        return url != null && url.regionMatches(true, 0, PREFIX, 0, PREFIX.length());
    }

    /** The URL takes precedence over {@code defaults}, and {@code properties} over both. */
    Settings(Properties defaults, String url, Properties properties) throws SQLException {
        if (!accepts(url)) throw invalid("the URL must start with " + PREFIX, null);
        sqlite.putAll(defaults);
        String[] parts = url.substring(PREFIX.length()).split("\\?", 2);
        List<String> node = new ArrayList<>();
        for (String pair : parts.length == 2 ? parts[1].split("&") : new String[0]) {
            String[] option = (pair.contains("=") ? pair : pair + "=").split("=", 2);
            if (Generated.NODE_OPTIONS.contains(option[0])) {
                node.add(pair);
            } else if (!take(option[0], option[1]) && !pair.isEmpty()) {
                throw invalid("neither a node nor sqlite-jdbc has the option " + option[0] + ": see docs/reference/kotlin.md", null);
            }
        }
        // Tools pass properties of their own, so unknown ones are not errors. Some values are not strings.
        var given = new Properties();
        properties.stringPropertyNames().forEach(name -> given.put(name, properties.getProperty(name)));
        given.putAll(properties);
        given.forEach((key, value) -> {
            if (!take(key.toString(), value.toString()) && Generated.NODE_OPTIONS.contains(key) && !value.equals("")) {
                node.removeIf(pair -> pair.startsWith(key + "="));
                node.add(key + "=" + URLEncoder.encode(value.toString(), UTF_8));
            }
        });

        String mode = sqlite.getProperty("mode", "rwc"), directory = parts[0].replaceFirst("^file:", "");
        if (!mode.matches("ro|rw|rwc|memory")) throw invalid("mode must be ro, rw, rwc or memory", null);
        if (mode.equals("ro")) sqlite.put("open_mode", String.valueOf(SQLiteOpenMode.READONLY.flag));
        if (directory.startsWith(":resource:")) throw invalid("copy the resource to a file, and name that in import_file", null);
        if (mode.equals("memory") || directory.isEmpty() || directory.equals(":memory:")) {
            directory = "shared".equals(sqlite.get("cache")) ? "file:" + directory + "%3Fmode=memory&cache=shared" : ":memory:";
        }
        nodeUrl = "quorumlite:" + directory + "?" + String.join("&", node);
    }

    Properties withoutPragmas() {
        var opening = new Properties();
        opening.putAll(sqlite);
        opening.keySet().removeIf(name -> !OPENING.matcher(name.toString()).matches());
        return opening;
    }

    /** Stores one of sqlite-jdbc's options, or returns false. */
    private boolean take(String key, String value) {
        String name = key.trim().toLowerCase(Locale.ROOT);
        boolean isKnown = name.matches("mode|cache|user") || Arrays.stream(Pragma.values()).anyMatch(p -> p.pragmaName.equals(name));
        if (isKnown && !value.isBlank()) sqlite.put(name, value.trim());
        return isKnown;
    }

    static SQLException invalid(String message, Exception cause) {
        return new SQLNonTransientConnectionException("[" + ErrorCode.CONFIG_INVALID + "] " + message, "08001", cause);
    }
}
