package bench;

import io.quorumlite.Node;
import org.openjdk.jmh.annotations.Benchmark;
import org.openjdk.jmh.annotations.OperationsPerInvocation;
import org.openjdk.jmh.annotations.Scope;
import org.openjdk.jmh.annotations.Setup;
import org.openjdk.jmh.annotations.State;
import org.openjdk.jmh.annotations.TearDown;

/** The reads of {@link Jdbc} through Kotlin's API. JMH generates code only for Java sources. */
@State(Scope.Thread)
public class Suspend {
    static final int READS = 1000;

    private Node node;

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
}
