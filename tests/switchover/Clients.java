import java.io.FileReader;
import java.io.Reader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.function.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Applications with Kafka's own client. Arguments: one properties file for each member. See roles.py. */
public final class Clients implements ConsumerRebalanceListener {
    private static final int ABORTS_EVERY = 5;
    private static final int BURSTS_IN_TRANSACTION = 3;
    private static final Duration POLL = Duration.ofMillis(300);
    private static final long PRINT_MILLISECONDS = 50;
    private static final List<Event> PENDING = new ArrayList<>();

    /** A record of the writer that its value names. */
    private record Numbered(String topic, int partition, long offset, String writer, long number) {
        Numbered(String topic, int partition, long offset, String value) {
            this(topic, partition, offset, value.split(":")[0], Long.parseLong(value.split(":")[1]));
        }

        Numbered after(int count) {
            return new Numbered(topic, partition, offset + count, writer, number + count);
        }
    }

    /** Event that is not printed yet. One with a first record is a run. */
    private static final class Event {
        String text;
        Numbered first;
        int count = 1;
    }

    private final Map<String, String> task = new HashMap<>();
    private final Map<String, Object> settings = new HashMap<>();
    private final List<TopicPartition> places = new ArrayList<>();
    private int sentCount;
    private Event last = new Event();

    public static void main(String[] files) throws Exception {
        for (String file : files) {
            new Thread(new Clients(file)::run).start();
        }
        while (true) {
            Thread.sleep(PRINT_MILLISECONDS);
            printPending();
        }
    }

    private Clients(String path) throws Exception {
        Properties values = new Properties();
        try (Reader file = new FileReader(path)) {
            values.load(file);
        }
        for (String key : values.stringPropertyNames()) {
            if (key.startsWith("test.")) {
                task.put(key.substring("test.".length()), values.getProperty(key));
            } else {
                settings.put(key, values.getProperty(key));
            }
        }
        for (int index = 0; index < number("partitions"); index++) {
            for (String topic : task.get("topics").split(",")) {
                places.add(new TopicPartition(topic, index));
            }
        }
    }

    private void run() {
        try {
            switch (task.get("work")) {
                case "produce" -> produce();
                case "transact" -> transact();
                case "copy" -> copy();
                case "subscribe" -> read(subscribed(true));
                case "assign" -> assign();
                default -> throw new IllegalArgumentException(task.get("work"));
            }
        } catch (Throwable error) {
            error.printStackTrace();
            say("fatal " + error + ", caused by " + error.getCause());
        }
    }

    private void produce() throws Exception {
        KafkaProducer<String, String> producer = producer(settings);
        waitForSwitch();
        for (long due = System.currentTimeMillis(); isSwitchedOn(); due += number("pause.ms")) {
            Thread.sleep(Math.max(0, due - System.currentTimeMillis()));
            send(producer, record -> say("acknowledged", record), "fatal ");
        }
        producer.flush();
        say("done");
    }

    private void transact() throws Exception {
        KafkaProducer<String, String> producer = transactional();
        waitForSwitch();
        for (int turn = 1; isSwitchedOn(); turn++) {
            Collection<Numbered> sent = new ConcurrentLinkedQueue<>();
            try {
                producer.beginTransaction();
                for (int count = 0; count < BURSTS_IN_TRANSACTION; count++) {
                    send(producer, sent::add, "error ");
                    Thread.sleep(number("pause.ms"));
                }
                if (turn % ABORTS_EVERY == 0) {
                    producer.flush();
                    producer.abortTransaction();
                } else {
                    producer.commitTransaction();
                    sent.forEach(record -> say("acknowledged", record));
                }
            } catch (KafkaException error) {
                abort(producer, error);
            }
        }
        say("done");
    }

    private void copy() throws InterruptedException {
        KafkaProducer<String, String> producer = transactional();
        KafkaConsumer<String, String> consumer = subscribed(false);
        while (true) {
            ConsumerRecords<String, String> records = consumer.poll(POLL);
            if (records.isEmpty()) {
                continue;
            }
            try {
                producer.beginTransaction();
                Map<TopicPartition, OffsetAndMetadata> ends = new HashMap<>();
                for (ConsumerRecord<String, String> record : records) {
                    String value = task.get("role") + " " + record.topic() + " " + record.offset() + " " + record.value();
                    producer.send(new ProducerRecord<>(task.get("output"), record.partition(), null, value));
                    ends.put(new TopicPartition(record.topic(), record.partition()), new OffsetAndMetadata(record.offset() + 1));
                }
                producer.sendOffsetsToTransaction(ends, consumer.groupMetadata());
                producer.commitTransaction();
                records.forEach(this::sayRead);
            } catch (KafkaException error) {
                abort(producer, error);
                Map<TopicPartition, OffsetAndMetadata> committed = consumer.committed(consumer.assignment());
                for (TopicPartition place : consumer.assignment()) {
                    consumer.seek(place, committed.get(place) == null ? 0 : committed.get(place).offset());
                }
            }
            Thread.sleep(number("pause.ms"));
        }
    }

    private void assign() {
        KafkaConsumer<String, String> consumer = consumer(Map.of());
        consumer.assign(places);
        read(consumer);
    }

    private void read(KafkaConsumer<String, String> consumer) {
        while (true) {
            consumer.poll(POLL).forEach(this::sayRead);
        }
    }

    private void waitForSwitch() throws InterruptedException {
        say("ready");
        while (!isSwitchedOn()) {
            Thread.sleep(50);
        }
    }

    private boolean isSwitchedOn() {
        return Files.exists(Path.of(task.get("switch")));
    }

    private int number(String key) {
        return Integer.parseInt(task.get(key));
    }

    private void send(KafkaProducer<String, String> producer, Consumer<Numbered> written, String failure) {
        TopicPartition place = places.get(sentCount / number("burst") % places.size());
        for (int left = number("burst"); left > 0; left--) {
            String value = task.get("role") + ":" + sentCount++;
            producer.send(new ProducerRecord<>(place.topic(), place.partition(), null, value), (result, error) -> {
                if (error == null) {
                    written.accept(new Numbered(place.topic(), place.partition(), result.offset(), value));
                } else {
                    say(failure + value + " " + error);
                }
            });
        }
    }

    /** After a fatal error the abort throws too, which ends the member. */
    private void abort(KafkaProducer<String, String> producer, KafkaException error) {
        say("error " + error + ", caused by " + error.getCause());
        producer.abortTransaction();
    }

    private static KafkaProducer<String, String> producer(Map<String, Object> all) {
        return new KafkaProducer<>(all, new StringSerializer(), new StringSerializer());
    }

    private KafkaProducer<String, String> transactional() {
        KafkaProducer<String, String> producer = producer(Map.of(
            "bootstrap.servers", settings.get("bootstrap.servers"),
            "client.id", settings.get("client.id"),
            "transactional.id", task.get("transactional.id")));
        producer.initTransactions();
        return producer;
    }

    private KafkaConsumer<String, String> consumer(Map<String, Object> more) {
        Map<String, Object> all = new HashMap<>(settings);
        all.putAll(Map.of("auto.offset.reset", "earliest", "isolation.level", "read_committed"));
        all.putAll(more);
        return new KafkaConsumer<>(all, new StringDeserializer(), new StringDeserializer());
    }

    private KafkaConsumer<String, String> subscribed(boolean commits) {
        KafkaConsumer<String, String> consumer = consumer(Map.of("group.id", task.get("group"), "enable.auto.commit", commits));
        consumer.subscribe(List.of(task.get("topics").split(",")), this);
        return consumer;
    }

    @Override
    public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
        if (!partitions.isEmpty()) {
            say("ready");
        }
    }

    @Override
    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {}

    @Override
    public void onPartitionsLost(Collection<TopicPartition> partitions) {
        say("error partitions lost");
    }

    private void sayRead(ConsumerRecord<String, String> record) {
        say("read", new Numbered(record.topic(), record.partition(), record.offset(), record.value()));
    }

    private void say(String text) {
        say(text.replace('\n', ' '), null);
    }

    private void say(String text, Numbered record) {
        synchronized (PENDING) {
            if (last.first != null && last.first.after(last.count).equals(record)) {
                last.count++;
                return;
            }
            last = new Event();
            last.text = System.currentTimeMillis() + " " + task.get("role") + " " + task.get("member") + " " + text;
            last.first = record;
            PENDING.add(last);
        }
    }

    private static void printPending() {
        StringBuilder lines = new StringBuilder();
        synchronized (PENDING) {
            for (Event event : PENDING) {
                lines.append(event.text);
                Numbered first = event.first;
                if (first != null) {
                    lines.append(" " + first.topic + " " + first.partition + " " + first.offset);
                    lines.append(" " + first.writer + ":" + first.number + " " + event.count);
                }
                lines.append('\n');
                event.first = null; // It cannot grow any more.
            }
            PENDING.clear();
        }
        System.out.print(lines);
    }
}
