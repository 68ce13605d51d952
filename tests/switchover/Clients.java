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
    private static final int RECORDS_IN_TRANSACTION = 3;
    private static final Duration POLL = Duration.ofMillis(300);

    private final Map<String, String> task = new HashMap<>();
    private final Map<String, Object> settings = new HashMap<>();
    private final List<TopicPartition> places = new ArrayList<>();
    private int number;

    public static void main(String[] files) throws Exception {
        for (String file : files) {
            new Thread(new Clients(file)::run).start();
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
        for (String topic : task.get("topics").split(",")) {
            for (int index = 0; index < Integer.parseInt(task.get("partitions")); index++) {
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
        while (isSwitchedOn()) {
            send(producer, record -> say("acknowledged " + record), "fatal ");
        }
        producer.flush();
        say("done");
    }

    private void transact() throws Exception {
        KafkaProducer<String, String> producer = transactional();
        waitForSwitch();
        for (int turn = 1; isSwitchedOn(); turn++) {
            Collection<String> sent = new ConcurrentLinkedQueue<>();
            try {
                producer.beginTransaction();
                for (int count = 0; count < RECORDS_IN_TRANSACTION; count++) {
                    send(producer, sent::add, "error ");
                }
                if (turn % ABORTS_EVERY == 0) {
                    producer.flush();
                    producer.abortTransaction();
                } else {
                    producer.commitTransaction();
                    sent.forEach(record -> say("acknowledged " + record));
                }
            } catch (KafkaException error) {
                abort(producer, error);
            }
        }
        say("done");
    }

    private void copy() {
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

    private void send(KafkaProducer<String, String> producer, Consumer<String> written, String failure) throws Exception {
        TopicPartition place = places.get(number % places.size());
        String value = task.get("role") + ":" + number++;
        producer.send(new ProducerRecord<>(place.topic(), place.partition(), null, value), (result, error) -> {
            if (error == null) {
                written.accept(place.topic() + " " + place.partition() + " " + result.offset() + " " + value);
            } else {
                say(failure + value + " " + error);
            }
        });
        Thread.sleep(Long.parseLong(task.get("pause.ms")));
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
        say("read " + record.topic() + " " + record.partition() + " " + record.offset() + " " + record.value());
    }

    private void say(String event) {
        System.out.println(System.currentTimeMillis() + " " + task.get("role") + " " + task.get("member") + " " + event.replace('\n', ' '));
    }
}
