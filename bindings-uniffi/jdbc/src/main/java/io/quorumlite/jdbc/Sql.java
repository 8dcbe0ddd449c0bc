package io.quorumlite.jdbc;

import java.sql.SQLException;
import java.util.List;
import java.util.Locale;
import java.util.Objects;
import java.util.Set;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

/** A statement's text, and what its first keyword says about it. */
final class Sql {
    /** A comment, or a token in group 1. */
    private static final Pattern TOKEN = Pattern.compile(
            "--[^\\n]*|/\\*.*?(?:\\*/|$)|([\\w$\\P{ASCII}]+|(?:'[^']*')++|(?:\"[^\"]*\")++|(?:`[^`]*`)++|\\[[^]]*]|[^\\s;])",
            Pattern.DOTALL);
    private static final Set<String> MAIN_VERBS = Set.of("SELECT", "VALUES", "INSERT", "REPLACE", "UPDATE", "DELETE");

    final String text;
    /** The first keyword after any WITH clause, in upper case. Empty if the text has no statement. */
    final String verb;
    final boolean selects;
    final boolean inserts;

    Sql(String text) {
        this.text = text;
        verb = verb(text);
        selects = verb.equals("SELECT") || verb.equals("VALUES");
        inserts = verb.equals("INSERT") || verb.equals("REPLACE");
    }

    boolean changesRows() {
        return inserts || verb.equals("UPDATE") || verb.equals("DELETE");
    }

    /** The statements of a script. */
    static List<String> split(String script) throws SQLException {
        if (script == null) throw Errors.misuse("the SQL is null");
        int semicolon = script.indexOf(';');
        if (semicolon < 0 || semicolon == script.length() - 1) return List.of(script);
        return io.quorumlite.blocking.Connection.split(script);
    }

    /** The first statement. Like sqlite-jdbc, only {@code Statement.executeUpdate} runs the others. */
    static Sql first(String script) throws SQLException {
        List<String> statements = split(script);
        return new Sql(statements.isEmpty() ? "" : ExposedSupport.answerProbe(statements.get(0)));
    }

    static List<String> tokens(String text) {
        return TOKEN.matcher(text).results().map(token -> token.group(1)).filter(Objects::nonNull).collect(Collectors.toList());
    }

    static String quote(String text) {
        return "'" + text.replace("'", "''") + "'";
    }

    static String unquote(String token) {
        String quote = token.substring(0, 1);
        if (token.length() < 2 || !"'\"`[".contains(quote)) return token;
        return token.substring(1, token.length() - 1).replace(quote + quote, quote);
    }

    private static String verb(String text) {
        boolean inWith = false;
        int depth = 0;
        for (Matcher tokens = TOKEN.matcher(text); tokens.find(); ) {
            if (tokens.start(1) < 0) continue;
            String token = tokens.group(1).toUpperCase(Locale.ROOT);
            inWith |= token.equals("WITH");
            if (!inWith || depth == 0 && MAIN_VERBS.contains(token)) return token;
            if (token.equals("(")) depth++;
            if (token.equals(")")) depth--;
        }
        return inWith ? "WITH" : "";
    }
}
