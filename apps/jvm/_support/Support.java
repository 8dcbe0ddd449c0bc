package support;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Collectors;

/** The parts of a scenario that apps/README.md prescribes. */
public final class Support {
    public static final int THREADS = 8;

    public interface Step {
        void run(int number) throws Exception;
    }

    /** The JDBC URL. SQLite's writers do not wait in order, so eight of them need a long timeout. */
    public static String url() {
        String url = System.getenv("DATABASE_URL");
        return url + (url.contains("?") ? "&" : "?") + "journal_mode=WAL&busy_timeout=60000";
    }

    /** Runs `count` steps, times SCALE, on eight threads. Prints `halfway`. */
    public static void inThreads(int count, Step step) throws Exception {
        int total = (int) (count * Double.parseDouble(System.getenv("SCALE")));
        var done = new AtomicInteger();
        var tasks = new ArrayList<Callable<Void>>();
        for (int i = 0; i < total; i++) {
            int number = i;
            tasks.add(() -> {
                step.run(number);
                if (done.incrementAndGet() == total / 2) System.out.println("halfway");
                return null;
            });
        }
        var pool = Executors.newFixedThreadPool(THREADS);
        try {
            for (var task : pool.invokeAll(tasks)) task.get();
        } finally {
            pool.shutdown();
        }
    }

    /** Fails unless the action fails because of the given constraint. */
    public static void violates(String constraint, Callable<?> action) throws Exception {
        try {
            action.call();
        } catch (Exception e) {
            for (Throwable cause = e; cause != null; cause = cause.getCause()) {
                if (String.valueOf(cause.getMessage()).contains("[SQLITE_CONSTRAINT_" + constraint)) return;
            }
            throw e;
        }
        throw new AssertionError("no constraint was violated");
    }

    /** Prints the result: a JSON list with the text of each value. */
    public static void result(Object... values) {
        System.out.println(Arrays.stream(values)
                .map(value -> value instanceof Object[] array ? Arrays.deepToString(array) : String.valueOf(value))
                .map(text -> text.replaceAll("[\"\\\\]", "\\\\$0").replaceAll("\\p{Cntrl}", " "))
                .collect(Collectors.joining("\", \"", "result [\"", "\"]")));
    }
}
