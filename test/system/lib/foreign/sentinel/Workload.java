import java.util.Arrays;
import java.util.List;

/** What the Java clients of sentinel_clients_test.py share. The test describes the arguments and the output. */
abstract class Workload {
    final String stream, name;
    final List<String> sentinels;
    private long number;

    Workload(String[] arguments) {
        stream = arguments[0];
        name = arguments[1];
        sentinels = Arrays.asList(arguments).subList(2, arguments.length);
    }

    abstract void add(String number);

    /** Blocks for up to 1 s, and returns the numbers of the new entries. */
    abstract List<String> read();

    void run() {
        new Thread(() -> repeat("read", () -> read().forEach(n -> System.out.println("read " + n)))).start();
        repeat("write", () -> {
            add(Long.toString(++number));
            System.out.println("acked " + number);
            sleep(50);
        });
    }

    private static void repeat(String what, Runnable call) {
        while (true) {
            try {
                call.run();
            } catch (RuntimeException error) {
                System.out.println("failed " + what + ": " + error);
                sleep(100);
            }
        }
    }

    private static void sleep(long milliseconds) {
        try {
            Thread.sleep(milliseconds);
        } catch (InterruptedException error) {
            throw new IllegalStateException(error);
        }
    }
}
