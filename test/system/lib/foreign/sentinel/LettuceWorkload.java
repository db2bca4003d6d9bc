import io.lettuce.core.*;
import io.lettuce.core.api.sync.RedisCommands;
import io.lettuce.core.codec.StringCodec;
import io.lettuce.core.masterreplica.MasterReplica;
import io.lettuce.core.resource.*;
import io.netty.channel.Channel;
import io.netty.handler.timeout.ReadTimeoutHandler;
import java.util.*;

/** A plain connection by a sentinel URI, or with -Dreplicas=true a master/replica connection. */
public class LettuceWorkload extends Workload {
    private static final boolean REPLICAS = Boolean.getBoolean("replicas");
    private final RedisClient client = REPLICAS ? RedisClient.create() : RedisClient.create(closingSilentConnections());
    private final RedisCommands<String, String> writer, reader;
    private String last = "0";

    LettuceWorkload(String[] arguments) {
        super(arguments);
        writer = connect();
        reader = connect();
    }

    /** A plain connection asks the sentinels only when it reconnects, and a command timeout does not close it. */
    private static ClientResources closingSilentConnections() {
        return ClientResources.builder().nettyCustomizer(new NettyCustomizer() {
            @Override
            public void afterChannelInitialized(Channel channel) {
                channel.pipeline().addFirst(new ReadTimeoutHandler(3));
            }
        }).build();
    }

    private RedisCommands<String, String> connect() {
        var uri = RedisURI.create("redis-sentinel://" + String.join(",", sentinels) + "?timeout=3s#" + name);
        if (!REPLICAS) {
            return client.connect(uri).sync();
        }
        var connection = MasterReplica.connect(client, StringCodec.UTF8, uri);
        connection.setReadFrom(ReadFrom.UPSTREAM_PREFERRED);
        return connection.sync();
    }

    void add(String number) {
        writer.xadd(stream, Map.of("n", number));
    }

    @SuppressWarnings("unchecked")
    List<String> read() {
        var numbers = new ArrayList<String>();
        for (var entry : reader.xread(XReadArgs.Builder.block(1000), XReadArgs.StreamOffset.from(stream, last))) {
            numbers.add(entry.getBody().get("n"));
            last = entry.getId();
        }
        return numbers;
    }

    public static void main(String[] arguments) {
        new LettuceWorkload(arguments).run();
    }
}
