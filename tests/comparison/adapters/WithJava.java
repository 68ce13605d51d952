import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.AlterConfigsResult;
import org.apache.kafka.clients.admin.Config;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.CooperativeStickyAssignor;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.security.plain.PlainLoginModule;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Adapter for Kafka's own client, 2.8 and newer. See ../README.md. Its own modes are `cooperative` and `kip848`. */
public final class WithJava implements ConsumerRebalanceListener {
    private static final int PARTITIONS = 2;
    private static final int RECORDS_IN_TRANSACTION = 3;
    private static final int ABORTS_EVERY = 5;
    private static final long PAUSE_MILLISECONDS = 100;
    private static final long CHANGE_MILLISECONDS = 1000;
    private static final long WORK_MILLISECONDS = 1000;
    private static final Duration POLL = Duration.ofMillis(300);
    private static final String RETENTION = "retention.ms";
    private static final Map<String, Map<String, Object>> MODES = Map.of(
        "default", Map.of(),
        "idempotent", Map.of("enable.idempotence", true),
        "read_committed", Map.of("isolation.level", "read_committed"),
        "cooperative", Map.of("partition.assignment.strategy", CooperativeStickyAssignor.class.getName()),
        "kip848", Map.of("group.protocol", "consumer"));

    private final String name;
    private final Map<String, String> task = new HashMap<>();
    private final Map<String, Object> common;
    private volatile boolean isClosing;
    private int sentCount;

    public static void main(String[] arguments) throws Exception {
        Map<String, WithJava> members = new HashMap<>();
        BufferedReader commands = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = commands.readLine()) != null; ) {
            String[] words = line.split(" ");
            if (words[0].equals("close")) {
                members.get(words[1]).isClosing = true;
            } else {
                WithJava member = new WithJava(arguments, words);
                members.put(member.name, member);
                new Thread(() -> member.run(words[0])).start();
            }
        }
        Runtime.getRuntime().halt(0);
    }

    private WithJava(String[] arguments, String[] words) {
        name = words[1];
        for (int index = 2; index < words.length; index++) {
            String[] pair = words[index].split("=", 2);
            task.put(pair[0], pair[1]);
        }
        String login = "%s required username=\"%s\" password=\"%s\";";
        common = Map.of(
            "bootstrap.servers", arguments[0],
            "client.id", name,
            "security.protocol", "SASL_PLAINTEXT",
            "sasl.mechanism", "PLAIN",
            "sasl.jaas.config", String.format(login, PlainLoginModule.class.getName(), arguments[1], arguments[2]));
    }

    private void run(String work) {
        try {
            switch (work) {
                case "produce" -> produce();
                case "consume" -> consume();
                case "read" -> read();
                case "copy" -> copy();
                case "admin" -> administer();
                default -> throw new IllegalArgumentException(work);
            }
            say("closed");
        } catch (Throwable error) {
            error.printStackTrace();
            say("closed", "error", text(error));
        }
    }

    private void produce() throws InterruptedException {
        if (task.get("mode").equals("transactional")) {
            transact();
            return;
        }
        try (KafkaProducer<byte[], byte[]> producer = producer(MODES.get(task.get("mode")))) {
            while (!isClosing) {
                ProducerRecord<byte[], byte[]> record = nextRecord();
                producer.send(record, (result, error) -> {
                    if (error == null) {
                        sayRecord("acknowledged", result.partition(), result.offset(), record.value());
                    } else {
                        sayFailed(record, error);
                    }
                });
                Thread.sleep(PAUSE_MILLISECONDS);
            }
        }
    }

    private void transact() throws InterruptedException {
        try (KafkaProducer<byte[], byte[]> producer = transactional()) {
            for (int turn = 1; !isClosing; turn++) {
                List<ProducerRecord<byte[], byte[]>> records = new ArrayList<>();
                Collection<Runnable> reports = new ConcurrentLinkedQueue<>();
                try {
                    producer.beginTransaction();
                    for (int count = 0; count < RECORDS_IN_TRANSACTION; count++) {
                        ProducerRecord<byte[], byte[]> record = nextRecord();
                        records.add(record);
                        producer.send(record, (result, error) -> reports.add(
                            () -> sayRecord("acknowledged", result.partition(), result.offset(), record.value())));
                        Thread.sleep(PAUSE_MILLISECONDS);
                    }
                    if (turn % ABORTS_EVERY == 0) {
                        producer.flush();
                        producer.abortTransaction();
                    } else {
                        producer.commitTransaction();
                        reports.forEach(Runnable::run);
                    }
                } catch (KafkaException error) {
                    records.forEach(record -> sayFailed(record, error));
                    producer.abortTransaction(); // After a fatal error this throws too, which ends the member.
                }
            }
        }
    }

    private void consume() {
        try (KafkaConsumer<byte[], byte[]> consumer = subscribed(MODES.get(task.get("mode")))) {
            while (!isClosing) {
                ConsumerRecords<byte[], byte[]> records = consumer.poll(POLL);
                records.forEach(this::sayRead);
                for (TopicPartition place : records.partitions()) {
                    say("position", "partition", place.partition(), "offset", consumer.position(place));
                }
            }
        }
    }

    private void read() throws InterruptedException {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", task.get("address"), "group.id", task.get("group"), "auto.offset.reset", "earliest");
        long wanted = Long.parseLong(task.get("most"));
        try (KafkaConsumer<byte[], byte[]> consumer =
                new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(List.of(task.get("topic")));
            while (wanted > 0) {
                for (ConsumerRecord<byte[], byte[]> record : consumer.poll(POLL)) {
                    String key = record.key() == null ? null : text(record.key());
                    String value = record.value() == null ? null : text(record.value());
                    say("record", "offset", record.offset(), "key", key, "value", value, "timestamp", record.timestamp());
                    wanted = record.offset() < Long.parseLong(task.get("last")) ? wanted - 1 : 0;
                }
            }
            Thread.sleep(WORK_MILLISECONDS);
        }
    }

    private void copy() {
        Map<String, Object> exact = Map.of("isolation.level", "read_committed", "enable.auto.commit", false);
        try (KafkaProducer<byte[], byte[]> producer = transactional();
                KafkaConsumer<byte[], byte[]> consumer = subscribed(exact)) {
            while (!isClosing) {
                ConsumerRecords<byte[], byte[]> records = consumer.poll(POLL);
                if (records.isEmpty()) {
                    continue;
                }
                try {
                    producer.beginTransaction();
                    for (ConsumerRecord<byte[], byte[]> record : records) {
                        producer.send(new ProducerRecord<>(task.get("output"), record.partition(), null, record.value()));
                    }
                    Map<TopicPartition, OffsetAndMetadata> positions = new HashMap<>();
                    for (TopicPartition place : records.partitions()) {
                        positions.put(place, new OffsetAndMetadata(consumer.position(place)));
                    }
                    producer.sendOffsetsToTransaction(positions, consumer.groupMetadata());
                    producer.commitTransaction();
                    records.forEach(this::sayRead);
                } catch (KafkaException error) {
                    say("error", "error", text(error));
                    producer.abortTransaction();
                    Map<TopicPartition, OffsetAndMetadata> committed = consumer.committed(consumer.assignment());
                    for (TopicPartition place : consumer.assignment()) {
                        consumer.seek(place, committed.get(place) == null ? 0 : committed.get(place).offset());
                    }
                }
            }
        }
    }

    private void administer() throws InterruptedException {
        ConfigResource topic = new ConfigResource(ConfigResource.Type.TOPIC, task.get("topic"));
        NewTopic created = new NewTopic(topic.name(), PARTITIONS, (short) 1).configs(Map.of(RETENTION, "1000000000"));
        Config altered = new Config(List.of(new ConfigEntry(RETENTION, "2000000000")));
        AlterConfigOp increment = new AlterConfigOp(new ConfigEntry(RETENTION, "3000000000"), AlterConfigOp.OpType.SET);
        try (Admin admin = Admin.create(common)) {
            Callable<Object> retention = () -> admin.describeConfigs(List.of(topic)).all().get().get(topic).get(RETENTION).value();
            change("create_topic", () -> admin.createTopics(List.of(created)).all().get());
            call("describe_configs", retention);
            try {
                var alter = Admin.class.getMethod("alterConfigs", Map.class);
                change("alter_configs", () -> ((AlterConfigsResult) alter.invoke(admin, Map.of(topic, altered))).all().get());
            } catch (NoSuchMethodException removed) {
                // Kafka 4 has no such call.
            }
            change("incremental_alter_configs", () -> admin.incrementalAlterConfigs(Map.of(topic, List.of(increment))).all().get());
            call("describe_altered_configs", retention);
            call("list_groups", () -> admin.listConsumerGroups().all().get().stream()
                .anyMatch(group -> group.groupId().equals(task.get("group"))));
            call("describe_cluster", () -> admin.describeCluster().nodes().get().size());
        }
    }

    private void change(String call, Callable<Object> function) throws InterruptedException {
        call(call, () -> {
            function.call();
            return true;
        });
        Thread.sleep(CHANGE_MILLISECONDS);
    }

    private void call(String call, Callable<Object> function) {
        try {
            say("result", "call", call, "value", function.call());
        } catch (Exception error) {
            say("result", "call", call, "error", text(error instanceof ExecutionException ? error.getCause() : error));
        }
    }

    private ProducerRecord<byte[], byte[]> nextRecord() {
        int number = sentCount++;
        byte[] value = (name + ":" + number).getBytes(StandardCharsets.ISO_8859_1);
        return new ProducerRecord<>(task.get("topic"), number % PARTITIONS, null, value);
    }

    private KafkaProducer<byte[], byte[]> producer(Map<String, Object> more) {
        Map<String, Object> all = new HashMap<>(common);
        all.putAll(more);
        return new KafkaProducer<>(all, new ByteArraySerializer(), new ByteArraySerializer());
    }

    private KafkaProducer<byte[], byte[]> transactional() {
        KafkaProducer<byte[], byte[]> producer = producer(Map.of("transactional.id", name));
        producer.initTransactions();
        return producer;
    }

    private KafkaConsumer<byte[], byte[]> subscribed(Map<String, Object> more) {
        Map<String, Object> all = new HashMap<>(common);
        all.putAll(Map.of("group.id", task.get("group"), "auto.offset.reset", "earliest"));
        all.putAll(more);
        var consumer = new KafkaConsumer<>(all, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.subscribe(List.of(task.get("topic")), this);
        return consumer;
    }

    @Override
    public void onPartitionsAssigned(Collection<TopicPartition> partitions) {}

    @Override
    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {}

    @Override
    public void onPartitionsLost(Collection<TopicPartition> partitions) {
        say("error", "error", "PARTITIONS_LOST");
    }

    private void sayRead(ConsumerRecord<byte[], byte[]> record) {
        sayRecord("read", record.partition(), record.offset(), record.value());
    }

    private void sayRecord(String event, int partition, long offset, byte[] value) {
        say(event, "partition", partition, "offset", offset, "value", text(value));
    }

    private void sayFailed(ProducerRecord<byte[], byte[]> record, Exception error) {
        say("failed", "value", text(record.value()), "error", text(error));
    }

    /** Print an event. Names and values of its fields alternate. */
    private void say(String event, Object... fields) {
        StringBuilder line = new StringBuilder("{\"member\": " + json(name) + ", \"event\": " + json(event));
        for (int index = 0; index < fields.length; index += 2) {
            line.append(", " + json(fields[index]) + ": " + json(fields[index + 1]));
        }
        System.out.println(line.append("}"));
    }

    private static String json(Object value) {
        if (!(value instanceof String text)) {
            return String.valueOf(value);
        }
        StringBuilder quoted = new StringBuilder("\"");
        for (char each : text.toCharArray()) {
            boolean isPlain = each >= ' ' && each <= '~' && each != '"' && each != '\\';
            quoted.append(isPlain ? String.valueOf(each) : String.format("\\u%04x", (int) each));
        }
        return quoted.append('"').toString();
    }

    private static String text(byte[] value) {
        return value == null ? "" : new String(value, StandardCharsets.ISO_8859_1);
    }

    private static String text(Throwable error) {
        return error.getClass().getSimpleName() + " " + error.getMessage() + ", caused by " + error.getCause();
    }
}
