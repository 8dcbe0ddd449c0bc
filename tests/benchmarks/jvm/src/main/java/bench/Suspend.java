package bench;

import io.quorumlite.Node;
import org.openjdk.jmh.annotations.Benchmark;
import org.openjdk.jmh.annotations.OperationsPerInvocation;
import org.openjdk.jmh.annotations.Scope;
import org.openjdk.jmh.annotations.Setup;
import org.openjdk.jmh.annotations.State;
import org.openjdk.jmh.annotations.TearDown;

/** The calls of {@link Jdbc} through Kotlin's API. JMH generates code only for Java sources. */
@State(Scope.Thread)
public class Suspend {
    static final int READS = 1000;
    static final int TRANSACTIONS = 100;
    static final int WRITES = 10;

    private Node node;
    private long id;

    @Setup
    public void open() throws Exception {
        node = CoroutinesKt.open(Data.create("quorumlite").substring("jdbc:quorumlite:".length()));
    }

    @TearDown
    public void close() {
        node.close();
    }

    @Benchmark
    @OperationsPerInvocation(READS)
    public double pointRead() {
        return CoroutinesKt.pointReads(node, READS);
    }

    @Benchmark
    public double scan() {
        return CoroutinesKt.scan(node);
    }

    @Benchmark
    @OperationsPerInvocation(TRANSACTIONS)
    public double readTransaction() {
        return CoroutinesKt.readTransactions(node, TRANSACTIONS);
    }

    @Benchmark
    public void inserts() {
        CoroutinesKt.inserts(node, id = Data.nextId(id));
    }

    @Benchmark
    @OperationsPerInvocation(WRITES)
    public long write() {
        return CoroutinesKt.writes(node, WRITES);
    }
}
