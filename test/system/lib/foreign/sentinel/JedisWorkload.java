import java.util.*;
import java.util.stream.Collectors;
import redis.clients.jedis.*;
import redis.clients.jedis.params.*;

public class JedisWorkload extends Workload {
    private final UnifiedJedis client;
    private StreamEntryID last = new StreamEntryID();

    JedisWorkload(String[] arguments) {
        super(arguments);
        client = RedisSentinelClient.builder().masterName(name)
            .sentinels(sentinels.stream().map(HostAndPort::from).collect(Collectors.toCollection(LinkedHashSet::new)))
            .clientConfig(DefaultJedisClientConfig.builder().blockingSocketTimeoutMillis(3000).build()).build();
    }

    void add(String number) {
        client.xadd(stream, XAddParams.xAddParams(), Map.of("n", number));
    }

    List<String> read() {
        var found = client.xread(XReadParams.xReadParams().block(1000), Map.of(stream, last));
        var numbers = new ArrayList<String>();
        if (found != null) {
            for (var entry : found.get(0).getValue()) {
                numbers.add(entry.getFields().get("n"));
                last = entry.getID();
            }
        }
        return numbers;
    }

    public static void main(String[] arguments) {
        new JedisWorkload(arguments).run();
    }
}
