// Sends numbers to Kafka all the time. A line of input says how many brokers live: it is answered when so many are in
// sync, a new topic was made, and more numbers were acknowledged. At the end of the input all are read back.
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

public class Messages {
    static final String TOPIC = "numbers";
    static final int PARTITIONS = 6;

    static void await(String what, Callable<Boolean> condition) throws Exception {
        for (long start = System.nanoTime(); System.nanoTime() - start < 180e9; Thread.sleep(200)) {
            try {
                if (condition.call()) return;
            } catch (ExecutionException passing) {
                System.err.println(what + ": " + passing);
            }
        }
        System.out.println("not true: " + what);
        Runtime.getRuntime().halt(1);
    }

    static void create(Admin admin, NewTopic topic) throws Exception {
        await("a topic is made", () -> admin.listTopics().names().get().contains(topic.name())
            || admin.createTopics(List.of(topic)).numPartitions(topic.name()).get() > 0);
    }

    public static void main(String[] arguments) throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0], "acks", "all", "linger.ms", 50,
            "auto.offset.reset", "earliest", "max.poll.records", 100000);
        var admin = Admin.create(settings);
        create(admin, new NewTopic(TOPIC, PARTITIONS, (short) 3).configs(Map.of("min.insync.replicas", "2")));
        Set<Integer> acknowledged = ConcurrentHashMap.newKeySet(), read = new HashSet<>();
        var producer = new KafkaProducer<>(settings, new IntegerSerializer(), new IntegerSerializer());
        var numbers = IntStream.iterate(0, n -> n + 1).iterator();
        var sender = Executors.newSingleThreadScheduledExecutor();
        sender.scheduleAtFixedRate(() -> {
            int number = numbers.next();
            producer.send(new ProducerRecord<>(TOPIC, number, number), (where, error) -> {
                if (error == null) acknowledged.add(number);
            });
        }, 0, 1, TimeUnit.MILLISECONDS);
        for (var input = new Scanner(System.in); input.hasNextShort();) {
            short brokers = input.nextShort();
            await(brokers + " are in sync", () -> admin.describeTopics(List.of(TOPIC)).allTopicNames().get().get(TOPIC)
                .partitions().stream().allMatch(partition -> partition.isr().size() == brokers));
            int before = acknowledged.size();
            create(admin, new NewTopic("after-" + before, 1, brokers));
            await("more is acknowledged", () -> acknowledged.size() > before + 1000);
            System.out.println("ok " + acknowledged.size() + " acknowledged");
        }
        sender.shutdown();
        producer.close();
        var consumer = new KafkaConsumer<>(settings, new IntegerDeserializer(), new IntegerDeserializer());
        consumer.assign(IntStream.range(0, PARTITIONS).mapToObj(n -> new TopicPartition(TOPIC, n)).toList());
        await("no acknowledged message is lost", () -> {
            consumer.poll(Duration.ofSeconds(1)).forEach(message -> read.add(message.value()));
            return read.containsAll(acknowledged);
        });
        System.out.println("ok " + acknowledged.size() + " acknowledged, " + read.size() + " read");
        System.exit(0);
    }
}
