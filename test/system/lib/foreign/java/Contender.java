import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.Client;
import io.etcd.jetcd.support.Observers;
import java.util.Scanner;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeoutException;

/** ENDPOINTS NAME TTL: a contender by jetcd; lock_clients_test.py says what that is. */
public class Contender {
    public static void main(String[] arguments) throws Exception {
        var client = Client.builder().target("ip:///" + arguments[0]).build();
        var leases = client.getLeaseClient();
        var input = new Scanner(System.in);
        while (true) {
            try {
                long lease = Rounds.await(leases.grant(Long.parseLong(arguments[2]))).getID();
                try (var renewing = leases.keepAlive(lease, Observers.observer(renewed -> {}))) {
                    var key = client.getLockClient().lock(Rounds.bytes(arguments[1]), lease).get().getKey();
                    System.out.println(key.toString(UTF_8));
                    input.nextLine();
                    Rounds.await(client.getLockClient().unlock(key));
                }
            } catch (ExecutionException | TimeoutException error) {
                System.err.println(error);
                Thread.sleep(100);
            }
        }
    }
}
