import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.SECONDS;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.options.PutOption;
import io.etcd.jetcd.options.WatchOption;
import java.io.File;
import java.util.Scanner;
import java.util.concurrent.CompletableFuture;

/** Rounds by jetcd; libraries_test.py says what a round is. */
public class Rounds {
    static ByteSequence bytes(String text) {
        return ByteSequence.from(text, UTF_8);
    }

    static <T> T await(CompletableFuture<T> future) throws Exception {
        return future.get(10, SECONDS);
    }

    static String round(Client client, ByteSequence key, ByteSequence value) throws Exception {
        var kv = client.getKVClient();
        long lease = await(client.getLeaseClient().grant(3600)).getID();
        await(client.getLeaseClient().keepAliveOnce(lease));
        var put = await(kv.put(key, value, PutOption.builder().withLeaseId(lease).build()));
        var got = await(kv.get(key)).getKvs().get(0).getValue();
        var refusal = await(kv.put(bytes("forbidden"), value).handle((done, error) -> "" + error));
        if (!refusal.contains("permission denied")) {
            throw new Exception("not denied: " + refusal);
        }
        var seen = new CompletableFuture<ByteSequence>();
        var since = WatchOption.builder().withRevision(put.getHeader().getRevision()).build();
        try (var watcher = client.getWatchClient().watch(key, since,
                reply -> reply.getEvents().forEach(event -> seen.complete(event.getKeyValue().getValue())))) {
            return got + " " + await(seen);
        }
    }

    public static void main(String[] args) throws Exception {
        var client = Client.builder().endpoints(args[0].split(",")).authority("127.0.0.1")
            .sslContext(tls -> tls.trustManager(new File(args[1])).keyManager(new File(args[2]), new File(args[3])))
            .user(bytes(args[4])).password(bytes(args[5])).build();
        for (var lines = new Scanner(System.in); lines.hasNextLine();) {
            try {
                System.out.println(round(client, bytes(args[4]), bytes(lines.nextLine())));
            } catch (Exception error) {
                System.out.println("error " + error.toString().replace('\n', ' '));
            }
        }
        client.close();
    }
}
