// Curator's recipes, from three sessions at once. Each line of input is answered when every recipe has gone on
// since; at the end of the input, what they left is checked. Whatever is wrong ends the program.
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.*;
import java.util.stream.*;
import org.apache.curator.framework.*;
import org.apache.curator.framework.recipes.barriers.DistributedBarrier;
import org.apache.curator.framework.recipes.cache.*;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.recipes.queue.*;
import org.apache.curator.framework.state.*;
import org.apache.curator.retry.RetryForever;

public class Recipes implements QueueConsumer<String>, QueueSerializer<String> {
    interface Step { void take(int number) throws Exception; }

    static final Map<String, Integer> steps = new ConcurrentSkipListMap<>();
    static final Set<String> put = ConcurrentHashMap.newKeySet(), taken = ConcurrentHashMap.newKeySet();
    static final List<Thread> threads = new ArrayList<>();
    static final AtomicInteger returns = new AtomicInteger();
    static volatile boolean going = true;

    public void consumeMessage(String item) { taken.add(item); }
    public byte[] serialize(String item) { return item.getBytes(); }
    public String deserialize(byte[] item) { return new String(item); }

    public void stateChanged(CuratorFramework client, ConnectionState state) {
        ensure(state != ConnectionState.LOST, "no session is lost");
        if (state == ConnectionState.RECONNECTED) returns.incrementAndGet();
    }

    static void ensure(boolean holds, String what) {
        if (holds) return;
        System.out.println("not true: " + what + " " + steps);
        Runtime.getRuntime().halt(1);
    }

    static void await(String what, Callable<Boolean> condition) throws Exception {
        for (int i = 0; !condition.call(); i++, Thread.sleep(50)) ensure(i < 2400, what);
    }

    static CuratorFramework connect(String servers) {
        var client = CuratorFrameworkFactory.builder().connectString(servers).retryPolicy(new RetryForever(100))
            .sessionTimeoutMs(40000).connectionStateErrorPolicy(new SessionConnectionStateErrorPolicy()).build();
        client.getConnectionStateListenable().addListener(new Recipes());
        client.start();
        return client;
    }

    static void repeat(String name, Step step) {
        steps.put(name, 0);
        var thread = new Thread(() -> {
            try {
                for (; going; steps.merge(name, 1, Integer::sum), Thread.sleep(10)) step.take(steps.get(name));
            } catch (Exception error) {
                throw new RuntimeException(name, error);
            }
        });
        threads.add(thread);
        thread.start();
    }

    static void alone(AtomicInteger inside, String what) throws Exception {
        ensure(inside.incrementAndGet() == 1, what);
        Thread.sleep(20);
        inside.decrementAndGet();
    }

    static DistributedQueue<String> queue(CuratorFramework client) throws Exception {
        var queue = QueueBuilder.builder(client, new Recipes(), new Recipes(), "/queue").lockPath("/taking")
            .putInBackground(false).buildQueue();
        queue.start();
        return queue;
    }

    static void barrier(CuratorFramework keeper, CuratorFramework waiter, String path) throws Exception {
        var passed = new FutureTask<>(() -> {
            await("the barrier is seen", () -> waiter.checkExists().forPath(path) != null); // reads are local
            waiter.create().orSetData().forPath(path + "-seen");
            return new DistributedBarrier(waiter, path).waitOnBarrier(2, TimeUnit.MINUTES);
        });
        new DistributedBarrier(keeper, path).setBarrier();
        new Thread(passed).start();
        await("somebody waits", () -> keeper.checkExists().forPath(path + "-seen") != null);
        ensure(!passed.isDone(), "nobody passes a barrier");
        new DistributedBarrier(keeper, path).removeBarrier();
        ensure(passed.get(), "who waits passes when it is removed");
    }

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            ensure(false, "nothing throws " + error);
        });
        var clients = Stream.generate(() -> connect(arguments[0])).limit(3).toList();
        AtomicInteger holders = new AtomicInteger(), leaders = new AtomicInteger();
        var written = new ConcurrentHashMap<String, String>();
        var caches = new ArrayList<CuratorCache>();
        clients.get(0).create().forPath("/cache");
        for (var client : clients) {
            int self = clients.indexOf(client);
            var mutex = new InterProcessMutex(client, "/mutex");
            var queue = queue(client);
            caches.add(CuratorCache.build(client, "/cache"));
            caches.get(self).start();
            repeat("mutex" + self, number -> {
                mutex.acquire();
                alone(holders, "one holds the mutex");
                mutex.release();
            });
            repeat("latch" + self, number -> {
                try (var latch = new LeaderLatch(client, "/latch")) {
                    latch.start();
                    latch.await();
                    alone(leaders, "one leads");
                }
            });
            repeat("barrier" + self, number -> barrier(client, clients.get((self + 1) % 3), "/barrier/" + self + "-" + number));
            repeat("queue" + self, number -> {
                queue.put(self + "-" + number);
                put.add(self + "-" + number);
            });
            repeat("cache" + self, number -> { // most nodes are left alone after a while, so a missed event shows
                String path = "/cache/" + self + "-" + number / 3;
                if (number % 6 == 5) {
                    client.delete().quietly().forPath(path);
                    written.remove(path);
                } else {
                    written.put(path, "" + number);
                    client.create().orSetData().forPath(path, written.get(path).getBytes());
                }
            });
        }
        for (var input = new Scanner(System.in); input.hasNextLine(); input.nextLine()) {
            var before = Map.copyOf(steps);
            await("all go on", () -> steps.keySet().stream().allMatch(name -> steps.get(name) > before.get(name) + 5));
            System.out.println("ok " + steps.values().stream().mapToInt(n -> n).sum() + " steps");
        }
        going = false;
        await("all end", () -> threads.stream().noneMatch(Thread::isAlive));
        for (var cache : caches)
            await("a cache has what was written", () -> written.equals(cache.stream().filter(node -> !node.getPath().equals("/cache"))
                .collect(Collectors.toMap(ChildData::getPath, node -> new String(node.getData())))));
        ensure(returns.get() >= clients.size(), "the clients felt the kills");
        clients.forEach(CuratorFramework::close); // an item stays locked by a session that never heard that it got it
        queue(connect(arguments[0]));
        await("all that was put is taken", () -> taken.equals(put));
        System.out.println("ok " + put.size() + " items, " + written.size() + " cached nodes, " + returns + " reconnections");
        System.exit(0);
    }
}
