import java.time.Duration;
import java.util.*;
import org.redisson.Redisson;
import org.redisson.api.RStream;
import org.redisson.api.stream.*;
import org.redisson.client.codec.StringCodec;
import org.redisson.config.Config;

public class RedissonWorkload extends Workload {
    private final RStream<String, String> entries;
    private StreamMessageId last = new StreamMessageId(0, 0);

    RedissonWorkload(String[] arguments) {
        super(arguments);
        var config = new Config();
        var servers = config.useSentinelServers().setMasterName(name);
        sentinels.forEach(address -> servers.addSentinelAddress("redis://" + address));
        entries = Redisson.create(config).getStream(stream, StringCodec.INSTANCE);
    }

    void add(String number) {
        entries.add(StreamAddArgs.entry("n", number));
    }

    List<String> read() {
        var found = entries.read(StreamReadArgs.greaterThan(last).timeout(Duration.ofSeconds(1)));
        var numbers = new ArrayList<String>();
        if (found != null) {
            found.forEach((id, fields) -> {
                numbers.add(fields.get("n"));
                last = id;
            });
        }
        return numbers;
    }

    public static void main(String[] arguments) {
        new RedissonWorkload(arguments).run();
    }
}
