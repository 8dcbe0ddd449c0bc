import io.quorumlite.*;
import io.quorumlite.future.*;

/** The cluster member of the tutorials, in Java. Its argument is 1, 2 or 3. */
void main(String[] arguments) throws InterruptedException {
    int number = Integer.parseInt(arguments[0]);
    List<String> peers = List.of("127.0.0.1:7001", "127.0.0.1:7002", "127.0.0.1:7003");
    Config config = new ConfigBuilder("cluster/n" + number)
            .nodeId("n" + number)
            .listen(peers.get(number - 1))
            .peers(peers)
            .build();
    try (AsyncNode node = AsyncNode.open(config).join()) {
        node.execute("CREATE TABLE IF NOT EXISTS log(who TEXT)").join();
        while (true) {
            try {
                node.execute("INSERT INTO log VALUES (?)", "n" + number).join();
                long count = node.queryValue(Long.class, "SELECT count(*) FROM log").join();
                IO.println(count + " rows; " + node.status().getLeaderId() + " leads");
            } catch (CompletionException e) {
                IO.println(e.getCause());
            }
            Thread.sleep(1000);
        }
    }
}
