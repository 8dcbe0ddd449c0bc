package io.quorumlite.jdbc;

import java.sql.SQLException;
import java.sql.Wrapper;

/** An object that unwraps to itself. */
abstract class JdbcWrapper implements Wrapper {
    @Override
    public boolean isWrapperFor(Class<?> type) {
        return type.isInstance(this);
    }

    @Override
    public <T> T unwrap(Class<T> type) throws SQLException {
        if (!type.isInstance(this)) throw Errors.misuse("this is not a wrapper for " + type.getName());
        return type.cast(this);
    }
}
