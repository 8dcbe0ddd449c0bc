package io.quorumlite.jdbc;

import java.sql.SQLDataException;
import java.sql.SQLException;
import java.text.ParsePosition;
import java.text.SimpleDateFormat;
import java.util.Calendar;
import java.util.List;
import java.util.Locale;
import java.util.TimeZone;

/** Stores and reads times as sqlite-jdbc does: as a Unix time, as local text, or as a Julian day. */
final class Dates {
    private static final double UNIX_EPOCH_DAY = 2440587.5;
    private static final double MILLIS_PER_DAY = 86_400_000;

    private final String storageClass;
    private final long millisPerUnit;
    private SimpleDateFormat format;

    /** A null pattern selects the default, which is compiled at its first use. */
    Dates(String storageClass, long millisPerUnit, String pattern) {
        this.storageClass = storageClass;
        this.millisPerUnit = millisPerUnit;
        if (pattern != null) format = compile(pattern);
    }

    Object encode(java.util.Date time, Calendar calendar) {
        if (time == null) return null;
        switch (storageClass) {
            case "text":
                synchronized (this) {
                    return format(calendar).format(time);
                }
            case "real":
                return UNIX_EPOCH_DAY + time.getTime() / MILLIS_PER_DAY;
            default:
                return time.getTime() / millisPerUnit;
        }
    }

    /** Returns milliseconds since 1970, or null for NULL and empty text. */
    Long decode(Rows rows, int column, Calendar calendar) throws SQLException {
        Object value = rows.get(column);
        if (value == null || value.equals("")) return null;
        if (value instanceof String) return parse((String) value, calendar);
        if (value instanceof Double) {
            // sqlite-jdbc writes Julian days in UTC, but reads them as local times.
            long local = Math.round(((Double) value - UNIX_EPOCH_DAY) * MILLIS_PER_DAY);
            TimeZone zone = zone(calendar);
            return local - zone.getOffset(local - zone.getOffset(local));
        }
        return rows.getLong(column) * millisPerUnit;
    }

    private synchronized long parse(String text, Calendar calendar) throws SQLException {
        // CURRENT_TIMESTAMP has no fraction.
        for (String fraction : List.of("", ".000")) {
            java.util.Date time = format(calendar).parse(text + fraction, new ParsePosition(0));
            if (time != null) return time.getTime();
        }
        throw new SQLDataException("'" + text + "' does not match the date_string_format " + format.toPattern(), "22007");
    }

    private SimpleDateFormat format(Calendar calendar) {
        if (format == null) format = compile("yyyy-MM-dd HH:mm:ss.SSS");
        format.setTimeZone(zone(calendar));
        return format;
    }

    private static TimeZone zone(Calendar calendar) {
        return calendar == null ? TimeZone.getDefault() : calendar.getTimeZone();
    }

    private static SimpleDateFormat compile(String pattern) {
        return new SimpleDateFormat(pattern, Locale.US);
    }
}
