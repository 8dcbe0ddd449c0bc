package bench;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.Map;
import java.util.Objects;
import org.openjdk.jmh.results.RunResult;
import org.openjdk.jmh.runner.Runner;
import org.openjdk.jmh.runner.options.OptionsBuilder;
import org.openjdk.jmh.runner.options.TimeValue;

/** Runs the benchmarks and compares them with their targets. An argument below 1 shortens the run by that factor. */
public final class Main {
    private static final double NO_TARGET = Double.NaN;

    /** Microseconds for each operation: the inverse of the throughput of all threads. */
    private static final Map<String, Double> times = new HashMap<>();

    static void main(String[] args) throws Exception {
        double scale = args.length > 0 ? Double.parseDouble(args[0]) : 1;
        TimeValue iteration = TimeValue.milliseconds((long) (1000 * scale));
        // With synchronized iterations, threads keep writing until one that starves in SQLite has had its turn.
        var options = new OptionsBuilder().forks(1).syncIterations(false).shouldFailOnError(true)
                .warmupIterations(4).warmupTime(iteration).measurementIterations(7).measurementTime(iteration);
        for (RunResult result : new Runner(options.build()).run()) {
            String driver = Objects.requireNonNullElse(result.getParams().getParam("driver"), "quorumlite");
            double median = result.getPrimaryResult().getStatistics().getPercentile(50);
            times.put(result.getParams().getBenchmark() + driver, 1e6 / median);
        }
        IO.println("\n| microseconds | sqlite-jdbc | Quorumlite | ratio | target |\n|---|--:|--:|--:|---|");
        compare("point read, JDBC", "Jdbc", "pointRead", 1.5);
        compare("point read, `suspend`", "Suspend", "pointRead", 3);
        compare("10,000 rows, JDBC", "Jdbc", "scan", 1.5);
        compare("10,000 rows, `suspend`", "Suspend", "scan", 0.8);
        compare("2,000 inserts in a transaction, JDBC", "Jdbc", "inserts", NO_TARGET);
        compare("2,000 inserts in a transaction, `suspend`", "Suspend", "inserts", NO_TARGET);
        compare("a read-only transaction of three queries, JDBC", "Jdbc", "readTransaction", NO_TARGET);
        compare("a read-only transaction of three queries, `suspend`", "Suspend", "readTransaction", NO_TARGET);
        compare("a single write, JDBC", "Jdbc", "write", NO_TARGET);
        // At most 15 % slower than the row above.
        double driver = times.get("bench.Jdbc.writequorumlite") / times.get("bench.Jdbc.writesqlite");
        compare("a single write, `suspend`", "Suspend", "write", 1.15 * driver);
        compare("a commit among 16 threads", "Jdbc", "commit", 1);
        Path status = Path.of("/proc/self/status");
        if (Files.exists(status)) memory(status, (int) (10_000_000 * scale));
    }

    private static void compare(String label, String api, String method, double target) {
        double theirs = times.get("bench.Jdbc." + method + "sqlite");
        double ours = times.get("bench." + api + "." + method + "quorumlite");
        String verdict = Double.isNaN(target) ? "" : "%.2f, %s".formatted(target, ours / theirs <= target ? "met" : "MISSED");
        System.out.printf("| %s | %,.1f | %,.1f | %.2f | %s |%n", label, theirs, ours, ours / theirs, verdict);
    }

    /** The heap has a fixed size and is touched at startup, so any growth is native. */
    private static void memory(Path status, int calls) throws Exception {
        var database = new Jdbc.Database();
        database.url = Data.create("quorumlite");
        var jdbc = new Jdbc();
        jdbc.connect(database);
        var suspend = new Suspend();
        suspend.open();
        System.out.printf("%nResident KiB after each tenth of %,d point reads through both APIs:%n", calls);
        for (int tenth = 0; tenth < 10; tenth++) {
            for (int i = 0; i < calls / 20; i++) {
                jdbc.pointRead();
                if (i % Suspend.READS == 0) suspend.pointRead();
            }
            IO.print(Files.readString(status).replaceAll("(?s).*VmRSS:\\s*(\\d+).*", "$1 "));
        }
        IO.println();
        suspend.close();
        jdbc.close();
    }
}
