import java.io.BufferedReader;
import java.io.InputStreamReader;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.retry.RetryOneTime;

/** For each line of its input, writes a node and prints the addresses that Curator would reconnect to. */
public class Reconnect {
    public static void main(String[] arguments) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.newClient(arguments[0], 40000, 20000, new RetryOneTime(100));
        client.start();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        while (input.readLine() != null) {
            client.create().orSetData().forPath("/curator");
            Thread.sleep(500); // it reads /zookeeper/config in the background
            System.out.println(client.getZookeeperClient().getCurrentConnectionString());
        }
        client.close();
    }
}
