import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.stream.Collectors;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.retry.RetryForever;

/** Caches /cached, and leads an election. For each line of its input, prints whether it leads, and the cached nodes. */
public class Cached {
    public static void main(String[] arguments) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.newClient(arguments[0], 20000, 10000, new RetryForever(200));
        client.start();
        CuratorCache cache = CuratorCache.build(client, "/cached");
        cache.start();
        LeaderLatch latch = new LeaderLatch(client, "/latch");
        latch.start();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        while (input.readLine() != null)
            System.out.println(latch.hasLeadership() + " " + cache.stream().filter(node -> !node.getPath().equals("/cached"))
                .map(node -> node.getPath().substring("/cached/".length()) + "=" + new String(node.getData()))
                .sorted().collect(Collectors.joining(" ")));
        client.close();
    }
}
